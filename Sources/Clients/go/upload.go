// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"io/fs"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

const (
	// pieceByteCount is how much one message holds: this size gives the best throughput.
	pieceByteCount = 128 << 10
	// keptByteCount is how much of a source that cannot be read twice is kept for a repetition. A process that refuses
	// a file right away has taken less.
	keptByteCount = 4 << 20
)

func transfers(cluster *cluster) *numbering { return &cluster.transfers }

// Upload stores a file of any length, without holding it in memory. The file is made, or its content replaced, in one
// step when all of it has arrived: until then, and after an error, it is as it was.
//
// If the process stops, the source is read again from where it was at first, for another process. This takes an
// [io.Seeker], such as an *os.File. With another source, an upload fails with the code Unavailable if its process stops
// after the first 4 MiB.
func (c *Client) Upload(ctx context.Context, path string, source io.Reader) (*FileInfo, error) {
	return c.upload(ctx, path, source, transfers)
}

func (c *Client) upload(
	ctx context.Context, path string, source io.Reader, numbering func(*cluster) *numbering,
) (*FileInfo, error) {
	repeated := newRepeatedSource(source)
	var info *blocktreev1.FileInfo
	// The id with which the whole file was sent.
	var sent *blocktreev1.OperationId
	operation := operation{
		path: path, subject: path, isChange: true, isRepeatable: true, numbering: numbering, canCancel: true,
	}
	err := c.perform(ctx, operation, func(a *attempt) error {
		if err := repeated.restart(); err != nil {
			a.isFinal = true
			return err
		}
		answer, err := send(ctx, a, repeated, &sent)
		info = answer.GetInfo()
		return err
	})
	if err != nil {
		return nil, err
	}
	return newFileInfo(path, info)
}

// send sends the whole file to one process, and then stores the id of the operation in sent.
func send(
	ctx context.Context, a *attempt, source *repeatedSource, sent **blocktreev1.OperationId,
) (*blocktreev1.WriteResponse, error) {
	// Ends the stream if the source fails: then nothing is written.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Write(ctx)
	if err != nil {
		return nil, err
	}
	a.isSent = true
	header := &blocktreev1.WriteHeader{
		Path: a.path, WriteMode: blocktreev1.WriteMode_WRITE_MODE_REPLACE, Operation: a.id, IsFirstAttempt: a.id != *sent,
		AnnouncedByteCount: source.byteCount,
	}
	message := &blocktreev1.WriteRequest{Header: header}
	for {
		piece := make([]byte, pieceByteCount)
		count, err := io.ReadFull(source, piece)
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			a.isFinal = true
			return nil, err
		}
		if err != nil {
			*sent = a.id
		}
		message.Data = piece[:count]
		// If the stream takes no more, the answer says why.
		if stream.Send(message) != nil || err != nil {
			return stream.CloseAndRecv()
		}
		message = &blocktreev1.WriteRequest{}
	}
}

// A repeatedSource can be read again from the beginning: by seeking, or as long as all that was read is kept.
type repeatedSource struct {
	source io.Reader
	seeker io.Seeker
	start  int64
	// The expected length; nil if it is unknown.
	byteCount *uint64
	// Without a seeker: what was read, until that is too much.
	kept     []byte
	isTooFar bool
	// How much of it is read again now.
	position int
	hasBegun bool
}

func newRepeatedSource(source io.Reader) *repeatedSource {
	result := &repeatedSource{source: source}
	if seeker, ok := source.(io.Seeker); ok {
		// Pipes are files that do not seek.
		if start, err := seeker.Seek(0, io.SeekCurrent); err == nil {
			result.seeker, result.start = seeker, start
		}
	}
	if length := remainingLength(source, result.start); length >= 0 {
		byteCount := uint64(length)
		result.byteCount = &byteCount
	}
	return result
}

// remainingLength returns the length of a source from its present position on; negative if it is unknown.
func remainingLength(source io.Reader, position int64) int64 {
	switch source := source.(type) {
	case interface{ Len() int }:
		return int64(source.Len())
	case *io.SectionReader:
		return source.Size() - position
	case fs.File:
		if info, err := source.Stat(); err == nil && info.Mode().IsRegular() {
			return info.Size() - position
		}
	}
	return -1
}

// restart has the next Read begin anew.
func (s *repeatedSource) restart() error {
	if !s.hasBegun {
		s.hasBegun = true
		return nil
	}
	if s.seeker != nil {
		_, err := s.seeker.Seek(s.start, io.SeekStart)
		return err
	}
	if s.isTooFar {
		return &Error{
			Code:    codes.Unavailable,
			Message: "the process stopped during the upload, and the source cannot be read again: begin anew, or upload a file",
		}
	}
	s.position = 0
	return nil
}

func (s *repeatedSource) Read(buffer []byte) (int, error) {
	if s.seeker != nil {
		return s.source.Read(buffer)
	}
	if s.position < len(s.kept) {
		count := copy(buffer, s.kept[s.position:])
		s.position += count
		return count, nil
	}
	count, err := s.source.Read(buffer)
	if !s.isTooFar && len(s.kept)+count <= keptByteCount {
		s.kept = append(s.kept, buffer[:count]...)
		s.position = len(s.kept)
	} else if count > 0 {
		s.kept, s.position, s.isTooFar = nil, 0, true
	}
	return count, err
}

// Create stores a file from what is written to the result, as [Client.Upload] does. Close it to finish the file, and
// check the error of Close. To give the file up, cancel the context first.
func (c *Client) Create(ctx context.Context, path string) io.WriteCloser {
	reader, writer := io.Pipe()
	result := &fileWriter{PipeWriter: writer, done: make(chan error, 1)}
	go func() {
		_, err := c.Upload(ctx, path, reader)
		reader.CloseWithError(err)
		result.done <- err
	}()
	return result
}

type fileWriter struct {
	*io.PipeWriter
	done chan error
}

// Close returns when the file is stored.
func (w *fileWriter) Close() error {
	w.PipeWriter.Close()
	err := <-w.done
	w.done <- err
	return err
}
