// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"sync/atomic"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
)

// keptByteCount is how much of a source is kept for a retry of Write. A process that refuses a file right away has
// taken less.
const keptByteCount = 4 << 20

// uploadProgress is the furthest state that processes have reported for an upload.
type uploadProgress struct {
	// Continues the upload at stored.
	token            []byte
	stored, received uint64
}

// An uploadCall is one call of Upload or Write. A goroutine receives its answers until it ends.
type uploadCall struct {
	stream    grpc.ClientStream
	canResume bool
	progress  atomic.Pointer[uploadProgress]
	// Holds a value after progress has changed.
	changed chan struct{}
	// Closed when the fields below are set.
	ended chan struct{}
	info  *blocktreev1.FileInfo
	err   error
}

func beginUploadCall(
	ctx context.Context, connection grpc.ClientConnInterface, canResume bool, progress uploadProgress,
) (call *uploadCall, err error) {
	call = &uploadCall{canResume: canResume, changed: make(chan struct{}, 1), ended: make(chan struct{})}
	call.progress.Store(&progress)
	if files := blocktreev1.NewFilesystemServiceClient(connection); canResume {
		call.stream, err = files.Upload(ctx)
	} else {
		call.stream, err = files.Write(ctx)
	}
	if err != nil {
		return nil, err
	}
	go func() {
		defer close(call.ended)
		call.info, call.err = call.receive()
	}()
	return call, nil
}

func (c *uploadCall) receive() (info *blocktreev1.FileInfo, err error) {
	if !c.canResume {
		var answer blocktreev1.WriteResponse
		err = c.stream.RecvMsg(&answer)
		return answer.Info, err
	}
	for {
		var answer blocktreev1.UploadResponse
		if err = c.stream.RecvMsg(&answer); info != nil {
			return info, nil
		} else if err == io.EOF {
			return nil, malformed("info")
		} else if err != nil {
			return nil, err
		}
		if info = answer.Info; info != nil {
			continue
		}
		progress := *c.progress.Load()
		if len(answer.ResumeToken) > 0 && answer.StoredByteCount >= progress.stored {
			progress.token, progress.stored = answer.ResumeToken, answer.StoredByteCount
		}
		if answer.ReceivedByteCount > progress.received {
			progress.received = answer.ReceivedByteCount
		}
		c.progress.Store(&progress)
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
}

// awaitAnswer waits for a further answer. It returns false if the call ends first.
func (c *uploadCall) awaitAnswer() bool {
	select {
	case <-c.changed:
		return true
	case <-c.ended:
		return false
	}
}

// awaitRoom waits until the byte at a position may be sent. It returns false if the call ends first.
func (c *uploadCall) awaitRoom(position uint64) bool {
	for c.canResume && position >= c.progress.Load().stored+windowByteCount {
		if !c.awaitAnswer() {
			return false
		}
	}
	return true
}

// neededFrom returns the first byte that this call or a retry may need, when all before a position were sent.
func (c *uploadCall) neededFrom(position uint64) uint64 {
	if stored := c.progress.Load().stored; stored < position && (c.canResume || position <= keptByteCount) {
		return stored
	}
	return position
}

func (c *uploadCall) send(message *blocktreev1.UploadRequest) error {
	if c.canResume {
		return c.stream.SendMsg(message)
	}
	return c.stream.SendMsg(
		&blocktreev1.WriteRequest{Header: message.Header, Data: message.Data, TotalByteCount: message.TotalByteCount})
}
