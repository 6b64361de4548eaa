// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/protobuf/proto"
)

// pieceByteCount is how much one message holds: this size gives the best throughput.
const pieceByteCount = 128 << 10

// Upload stores a file of any length, without holding it in memory. The file is made, or its content replaced, in one
// step when all of it has arrived: until then, and after an error without MayBeDone, it is as it was. Only [io.EOF]
// ends the source: any other error fails the upload. A trash rule keeps the replaced content as a version.
//
// If the process stops, the source is read again from where it was at first, for another process. This takes an
// [io.Seeker], such as an *os.File. With another source, an upload fails with the code Unavailable if its process stops
// after the first 4 MiB.
func (c *Client) Upload(ctx context.Context, path string, source io.Reader) (*FileInfo, error) {
	return c.With().Upload(ctx, path, source)
}

// An upload sends a whole file, to one process after the other.
type upload struct {
	header *blocktreev1.WriteHeader
	source *repeatedSource
	// The id with which the whole file was sent.
	sent   *blocktreev1.OperationId
	answer blocktreev1.WriteResponse
}

func (c *Client) upload(ctx context.Context, header *blocktreev1.WriteHeader, source io.Reader) (*FileInfo, error) {
	upload := &upload{header: header, source: newRepeatedSource(source)}
	operation := operation{
		path: header.Path, subject: header.Path, isChange: true, isRepeatable: true, takesID: true, canCancel: true,
	}
	if !isInMemory(source) {
		operation.class = longCall
	}
	if err := c.perform(ctx, operation, func(a *attempt) error { return upload.send(ctx, a) }); err != nil {
		return nil, err
	}
	return newFileInfo(header.Path, upload.answer.Info)
}

// send sends the whole file to one process.
func (u *upload) send(ctx context.Context, a *attempt) error {
	if err := u.source.restart(); err != nil {
		a.isFinal = true
		return err
	}
	// An incomplete stream must be cancelled. Earlier releases would store the file if the stream was closed.
	streaming, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Write(streaming)
	if err != nil {
		return err
	}
	header := proto.Clone(u.header).(*blocktreev1.WriteHeader)
	header.Path, header.Operation, header.IsFirstAttempt = a.path, a.id, a.id != u.sent
	header.AnnouncedByteCount, header.EndsExplicitly = u.source.byteCount, true
	for message := (&blocktreev1.WriteRequest{Header: header}); !a.isSent; message = (&blocktreev1.WriteRequest{}) {
		message.Data, err = readPiece(ctx, u.source)
		// grpc-go cancels asynchronously, so the end of the file could arrive first.
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == io.EOF {
			message.TotalByteCount = proto.Uint64(uint64(u.source.present.length))
			u.sent, a.isSent = a.id, true
		} else if err != nil {
			a.isFinal = true
			return err
		}
		if err := stream.Send(message); err == io.EOF {
			// The stream takes no more, and the answer says why.
			return stream.RecvMsg(&u.answer)
		} else if err != nil {
			return err
		}
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}
	return stream.RecvMsg(&u.answer)
}

// readPiece reads the data of one message. Unlike io.ReadFull, it returns the source's own error, so that io.EOF is
// the only sign of a complete source.
func readPiece(ctx context.Context, source io.Reader) ([]byte, error) {
	piece, length := make([]byte, pieceByteCount), 0
	for length < len(piece) && ctx.Err() == nil {
		count, err := source.Read(piece[length:])
		length += count
		if err != nil {
			return piece[:length], err
		}
	}
	return piece[:length], nil
}

// Create stores a file from what is written to the result, as [Client.Upload] does. Close it to finish the file, and
// check the error of Close. To give the file up, cancel the context first.
func (c *Client) Create(ctx context.Context, path string) io.WriteCloser {
	return c.With().Create(ctx, path)
}

// newFileWriter runs an upload of the bytes that are written to the result.
func newFileWriter(ctx context.Context, upload func(io.Reader) error) *fileWriter {
	reader, writer := io.Pipe()
	result := &fileWriter{PipeWriter: writer, done: make(chan error, 1)}
	running, stop := context.WithCancel(ctx)
	go func() {
		defer stop()
		err := upload(reader)
		reader.CloseWithError(err)
		result.done <- err
	}()
	go func() {
		// Ends an abandoned upload even if the caller never closes the file.
		<-running.Done()
		reader.CloseWithError(newError(running.Err()))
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
