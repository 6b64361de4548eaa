// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"io/fs"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

// stallCountMax is how often a file is requested again without one more byte.
const stallCountMax = 10

// File is a file that is being read. All bytes are from the same version of the file, even if it is replaced meanwhile.
// Its methods must not be called at the same time, except for ReadAt.
type File struct {
	client *Client
	ctx    context.Context
	path   string
	info   *FileInfo
	class  callClass
	// The offset at which the transfer stops; 0 for the end of the file.
	end uint64
	// The offset of the next Read.
	offset   int64
	isClosed bool

	stream blocktreev1.FilesystemService_ReadClient
	cancel context.CancelFunc
	// The last received piece, and its unread part.
	piece, data []byte
	// Where in the file the next data begin that are received.
	position   uint64
	stallCount int
	err        error
}

// Open opens a file for reading. If the process that sends it stops, the next one goes on from there. If the file has
// changed by then, Read fails with the reason CONFLICT.
//
// The context counts until the file is closed.
func (c *Client) Open(ctx context.Context, path string) (*File, error) {
	file := &File{client: c, ctx: ctx, path: path, class: longCall}
	if err := file.request(); err != nil {
		return nil, err
	}
	return file, nil
}

// request has a process send the rest of the file.
func (f *File) request() error {
	ctx, cancel := context.WithCancel(f.ctx)
	operation := operation{path: f.path, subject: f.path, isRepeatable: true, class: f.class}
	err := f.client.perform(ctx, operation, func(a *attempt) error {
		request := &blocktreev1.ReadRequest{Path: a.path, Offset: f.position}
		if f.end > f.position {
			request.Length = f.end - f.position
		}
		stream, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Read(ctx, request, checkedByAnswer{})
		if err != nil {
			return err
		}
		a.isSent = true
		first, err := stream.Recv()
		if err == io.EOF {
			return malformed("info")
		} else if err != nil {
			return err
		}
		f.stream = stream
		return f.begin(first)
	})
	if err != nil {
		cancel()
		return err
	}
	f.cancel = cancel
	return nil
}

// begin takes the first answer, which describes the file.
func (f *File) begin(first *blocktreev1.ReadResponse) error {
	info, err := newFileInfo(f.path, first.Info)
	if err != nil {
		return err
	}
	if f.info != nil && info.ContentToken() != f.info.ContentToken() {
		return &Error{
			Code: codes.Aborted, Reason: reasonConflict, Message: "the file changed while it was being read: read it again",
			Metadata: map[string]string{"path": f.path},
		}
	}
	if f.info == nil {
		f.info = info
	}
	f.receive(first.Data)
	return nil
}

func (f *File) receive(data []byte) {
	f.piece, f.data = data, data
	f.position += uint64(len(data))
	if len(data) > 0 {
		f.stallCount = 0
	}
}

// Stat describes the file as it is read.
func (f *File) Stat() (*FileInfo, error) { return f.info, nil }

// Read reads the next bytes.
func (f *File) Read(buffer []byte) (int, error) {
	if f.isClosed {
		return 0, newClosedFileError()
	}
	left := int64(f.position) - f.offset
	if 0 <= left && left <= int64(len(f.piece)) && (f.err == nil || f.err == io.EOF) {
		f.data = f.piece[len(f.piece)-int(left):]
	} else if left != int64(len(f.data)) {
		f.cancel()
		f.position, f.piece, f.data = uint64(f.offset), nil, nil
		if f.err = io.EOF; f.offset < f.info.Size() {
			f.err = f.request()
		}
	}
	for len(f.data) == 0 && f.err == nil && len(buffer) > 0 {
		answer, err := f.stream.Recv()
		if err == nil {
			f.receive(answer.Data)
			continue
		}
		f.cancel()
		failure := newError(err)
		failure.subject = f.path
		if err == io.EOF {
			f.err = io.EOF
		} else if !failure.isTransient() || f.stallCount >= stallCountMax {
			f.err = failure
		} else {
			f.stallCount++
			f.err = f.request()
		}
	}
	count := copy(buffer, f.data)
	f.data = f.data[count:]
	f.offset += int64(count)
	if count == 0 && len(buffer) > 0 {
		return 0, f.err
	}
	return count, nil
}

// Seek sets the offset of the next Read. Outside the last received piece, Read requests the file again, and fails with
// the reason CONFLICT if it has changed.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	if f.isClosed {
		return 0, newClosedFileError()
	}
	switch whence {
	case io.SeekStart:
	case io.SeekCurrent:
		offset += f.offset
	case io.SeekEnd:
		offset += f.info.Size()
	default:
		return 0, newInvalidError("whence must be io.SeekStart, io.SeekCurrent or io.SeekEnd")
	}
	if offset < 0 {
		return 0, newInvalidError("the offset is negative")
	}
	f.offset = offset
	return offset, nil
}

// ReadAt reads a range with a request of its own. If the file has changed, it fails with the reason CONFLICT.
func (f *File) ReadAt(buffer []byte, offset int64) (int, error) {
	switch {
	case f.isClosed:
		return 0, newClosedFileError()
	case offset < 0:
		return 0, newInvalidError("the offset is negative")
	case len(buffer) == 0:
		return 0, nil
	case offset >= f.info.Size():
		return 0, io.EOF
	}
	part := &File{
		client: f.client, ctx: f.ctx, path: f.path, info: f.info, class: shortCall,
		offset: offset, position: uint64(offset), end: uint64(offset) + uint64(len(buffer)),
	}
	if err := part.request(); err != nil {
		return 0, err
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
	f.cancel()
	f.isClosed = true
	return nil
}

func newClosedFileError() *Error {
	return &Error{Code: codes.Canceled, Message: "the file is closed", cause: fs.ErrClosed}
}
