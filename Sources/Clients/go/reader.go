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
	// stallCountMax is how often a file is requested again without one more byte.
	stallCountMax = 10
	// runByteCountMax is the length of a run after which the rest of the file is requested. It is the largest window of
	// grpc-go, so a node cannot send more unwanted bytes than the run has.
	runByteCountMax = 16 << 20
	// wholeRest is the length that requests all remaining bytes.
	wholeRest = 0
)

// File is a file that is being read. All bytes are from the same version of the file, even if it is replaced meanwhile.
// Its methods must not be called at the same time, except for ReadAt.
type File struct {
	client *Client
	ctx    context.Context
	path   string
	info   *FileInfo
	class  callClass
	// The offset of the next Read.
	offset   uint64
	isClosed bool

	// Both are nil between transfers.
	stream blocktreev1.FilesystemService_ReadClient
	cancel context.CancelFunc
	// The offset at which the transfer stops; 0 for the end of the file.
	end uint64
	// The last received bytes, and the offset after them.
	chunk    chunk
	position uint64
	// The offset at which the current run of consecutive reads began.
	runStart   uint64
	stallCount int
	// Why no bytes follow the position.
	err error
}

// Open opens a file for reading. If the process that sends it stops, the next one goes on from there. If the file has
// changed by then, Read fails with the reason CONFLICT.
//
// The context counts until the file is closed.
func (c *Client) Open(ctx context.Context, path string) (*File, error) {
	return c.open(ctx, path, longCall)
}

// open requests the whole file, because only a running transfer keeps its version readable after a change.
func (c *Client) open(ctx context.Context, path string, class callClass) (*File, error) {
	file := &File{client: c, ctx: ctx, path: path, class: class}
	if err := file.request(); err != nil {
		return nil, err
	}
	return file, nil
}

// request begins a transfer from the position to the end, and receives its first chunk.
func (f *File) request() error {
	ctx, cancel := context.WithCancel(f.ctx)
	f.cancel = cancel
	operation := operation{path: f.path, subject: f.path, isRepeatable: true, class: f.class}
	err := f.client.perform(ctx, operation, func(a *attempt) error {
		request := &blocktreev1.ReadRequest{Path: a.path, Offset: f.position}
		if f.end > f.position {
			request.Length = f.end - f.position
		}
		var err error
		f.stream, err = blocktreev1.NewFilesystemServiceClient(a.ClientConn).Read(ctx, request, checkedByAnswer{})
		if err != nil {
			return err
		}
		a.isSent = true
		if err := f.stream.RecvMsg(&f.chunk); err == io.EOF {
			return malformed("info")
		} else if err != nil {
			return err
		}
		return f.checkVersion()
	})
	if err != nil {
		// The chunk may be from another version.
		f.abandon()
		return err
	}
	f.accept()
	return nil
}

// checkVersion compares the description in a transfer's first chunk with that of the first transfer.
func (f *File) checkVersion() error {
	info, err := newFileInfo(f.path, f.chunk.info)
	if err != nil {
		return err
	}
	if f.info == nil {
		f.info = info
	} else if info.ContentToken() != f.info.ContentToken() {
		return &Error{
			Code: codes.Aborted, Reason: reasonConflict, Message: "the file changed while it was being read: read it again",
			Metadata: map[string]string{"path": f.path},
		}
	}
	return nil
}

// accept moves the position past a new chunk.
func (f *File) accept() {
	f.position += uint64(len(f.chunk.data))
	if len(f.chunk.data) > 0 {
		f.stallCount = 0
	}
	if f.end != 0 && f.position >= f.end {
		// Wait for the status: a node closes a connection that cancels too many calls.
		_, _ = f.stream.Recv()
		f.stop()
	}
}

// stop ends the transfer, if there is one.
func (f *File) stop() {
	if f.cancel != nil {
		f.cancel()
	}
	f.stream, f.cancel = nil, nil
}

// abandon ends the transfer, and discards the chunk.
func (f *File) abandon() {
	f.stop()
	f.chunk.Reset()
}

// requestRange begins a transfer of the wanted bytes, and of as many more as the run has. So scattered reads fetch only
// their own bytes, and a run needs few requests.
func (f *File) requestRange(wanted int) error {
	size, run := f.info.message.Size, f.position-f.runStart
	if f.position >= size {
		return io.EOF
	}
	if f.end = f.position + run + uint64(wanted); f.end > size || wanted == wholeRest || run >= runByteCountMax {
		f.end = size
	}
	return f.request()
}

// receive waits for the transfer's next chunk, and resumes the transfer after a transient error.
func (f *File) receive() error {
	err := f.stream.RecvMsg(&f.chunk)
	if err == nil {
		f.accept()
		return nil
	} else if err == io.EOF && f.position >= f.info.message.Size {
		f.stop()
		return io.EOF
	}
	f.abandon()
	if err == io.EOF {
		return malformed("data")
	}
	failure := newError(err)
	failure.subject = f.path
	if !failure.isTransient() || f.stallCount >= stallCountMax {
		return failure
	}
	f.stallCount++
	return f.request()
}

// peek returns at least one byte from the offset on, or an error. The bytes are valid until the next call.
func (f *File) peek(wanted int) ([]byte, error) {
	if f.isClosed {
		return nil, newClosedFileError()
	}
	if f.offset > f.position || f.position-f.offset > uint64(len(f.chunk.data)) {
		f.abandon()
		f.position, f.runStart, f.err = f.offset, f.offset, nil
	}
	for f.offset == f.position {
		if f.err != nil {
			return nil, f.err
		} else if f.stream == nil {
			f.err = f.requestRange(wanted)
		} else {
			f.err = f.receive()
		}
	}
	return f.chunk.data[len(f.chunk.data)-int(f.position-f.offset):], nil
}

// Stat describes the file as it is read.
func (f *File) Stat() (*FileInfo, error) { return f.info, nil }

// Read reads the next bytes.
func (f *File) Read(buffer []byte) (int, error) {
	if len(buffer) == 0 && !f.isClosed {
		return 0, nil
	}
	data, err := f.peek(len(buffer))
	count := copy(buffer, data)
	f.offset += uint64(count)
	return count, err
}

// WriteTo writes the rest of the file, with at most one further request unless a node fails. [io.Copy] calls it.
func (f *File) WriteTo(target io.Writer) (total int64, err error) {
	for {
		data, err := f.peek(wholeRest)
		if err == io.EOF {
			return total, nil
		} else if err != nil {
			return total, err
		}
		count, err := target.Write(data)
		f.offset += uint64(count)
		total += int64(count)
		if err != nil {
			return total, err
		} else if count < len(data) {
			return total, io.ErrShortWrite
		}
	}
}

// Seek sets the offset of the next Read. Outside the last received chunk, Read then requests ranges that grow while it
// reads on. Each request fails with the reason CONFLICT if the file has changed.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	if f.isClosed {
		return 0, newClosedFileError()
	}
	switch whence {
	case io.SeekStart:
	case io.SeekCurrent:
		offset += int64(f.offset)
	case io.SeekEnd:
		offset += f.info.Size()
	default:
		return 0, newInvalidError("whence must be io.SeekStart, io.SeekCurrent or io.SeekEnd")
	}
	if offset < 0 {
		return 0, newInvalidError("the offset is negative")
	}
	f.offset = uint64(offset)
	return offset, nil
}

// ReadAt reads a range with a request of its own. If the file has changed, it fails with the reason CONFLICT.
func (f *File) ReadAt(buffer []byte, offset int64) (int, error) {
	switch {
	case f.isClosed:
		return 0, newClosedFileError()
	case offset < 0:
		return 0, newInvalidError("the offset is negative")
	}
	start := uint64(offset)
	part := &File{
		client: f.client, ctx: f.ctx, path: f.path, info: f.info, class: shortCall,
		offset: start, position: start, runStart: start,
	}
	defer part.Close()
	count, err := io.ReadFull(part, buffer)
	if err == io.ErrUnexpectedEOF {
		err = io.EOF
	}
	return count, err
}

// Close ends the transfer. Reading afterwards fails.
func (f *File) Close() error {
	f.stop()
	f.isClosed = true
	return nil
}

func newClosedFileError() *Error {
	return &Error{Code: codes.Canceled, Message: "the file is closed", cause: fs.ErrClosed}
}
