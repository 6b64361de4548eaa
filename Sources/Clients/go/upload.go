// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"io"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/protobuf/proto"
)

const (
	// smallByteCount is the size up to which a file is sent again as a whole.
	smallByteCount = 1 << 20
	// restartCountMax is how often an upload begins again because its pieces are gone.
	restartCountMax = 3
	// freeWaitMax is how long an upload waits for the deletion of its pieces, which then continues in the background.
	// On a thin link, the request waits behind the data that is still in transit.
	freeWaitMax = 10 * time.Second
	// outageFreeWaitMax replaces freeWaitMax if no process that can delete the pieces has answered.
	outageFreeWaitMax = 2 * time.Second
)

// Upload stores a file of any length, without holding it in memory. The file is made, or its content replaced, in one
// step when all of it has arrived: until then, and after an error without MayBeDone, it is as it was. Only [io.EOF]
// ends the source: any other error fails the upload. A trash rule keeps the replaced content as a version.
//
// After an interruption, the upload continues behind the stored bytes. For that it keeps up to 24 MiB in memory. It
// fails with the code Unavailable if an [io.Seeker] has other content by then, or if the stored bytes are gone and the
// source cannot seek.
func (c *Client) Upload(ctx context.Context, path string, source io.Reader) (*FileInfo, error) {
	return c.With().Upload(ctx, path, source)
}

// An upload sends a whole file, to one process after the other.
type upload struct {
	client   *Client
	header   *blocktreev1.WriteHeader
	window   sendWindow
	progress uploadProgress
	// The attempt that has received the token.
	holder *attempt
	// The id with which the end of the file was sent.
	sent         *blocktreev1.OperationId
	restartCount int
	info         *blocktreev1.FileInfo
}

func (c *Client) upload(ctx context.Context, header *blocktreev1.WriteHeader, source io.Reader) (*FileInfo, error) {
	upload := &upload{client: c, header: header, window: sendWindow{source: newRepeatedSource(source)}}
	operation := operation{
		path: header.Path, subject: header.Path, isChange: true, isRepeatable: true, takesID: true, canCancel: true,
	}
	if !isInMemory(source) {
		operation.class = longCall
	}
	err := c.perform(ctx, operation, func(a *attempt) error {
		err := upload.attempt(ctx, a)
		if err != nil && upload.window.end > 0 && (upload.progress.stored > 0 || !newError(err).isUndone()) {
			upload.window.mustVerify = true
		}
		return err
	})
	if err != nil {
		if newError(err).Reason == reasonPeerUnreachable {
			upload.free(outageFreeWaitMax)
		} else {
			upload.free(freeWaitMax)
		}
		return nil, err
	}
	return newFileInfo(header.Path, upload.info)
}

// attempt sends the rest of the file to one process, or all of a small file.
func (u *upload) attempt(ctx context.Context, a *attempt) error {
	if byteCount := u.window.source.byteCount; byteCount != nil && *byteCount <= smallByteCount {
		return u.call(ctx, a, false)
	}
	for {
		err := u.call(ctx, a, true)
		if err == nil || a.isFinal || newError(err).Reason != reasonUploadGone || u.restartCount == restartCountMax {
			return err
		}
		u.restartCount++
		u.free(freeWaitMax)
		a.isSent = false
	}
}

func (u *upload) call(ctx context.Context, a *attempt, canResume bool) error {
	// Only a complete file may close the stream. An incomplete one cancels it.
	streaming, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := beginUploadCall(streaming, a.ClientConn, canResume, u.progress)
	if err != nil {
		return err
	}
	if err = u.send(ctx, a, call); err != nil {
		cancel()
	}
	<-call.ended
	if progress := *call.progress.Load(); progress.stored <= u.window.end {
		a.hasProgressed = a.hasProgressed || progress.stored > u.progress.stored || progress.received > u.progress.received
		if !bytes.Equal(progress.token, u.progress.token) {
			u.holder = a
		}
		u.progress = progress
	} else if call.info == nil {
		return malformed("stored_byte_count")
	}
	if u.info = call.info; err == nil || u.info != nil {
		return call.err
	}
	return err
}

// send sends the bytes after the stored ones. It returns nil if the call takes no more: the answer says why.
func (u *upload) send(ctx context.Context, a *attempt, call *uploadCall) error {
	header := proto.Clone(u.header).(*blocktreev1.WriteHeader)
	header.Path, header.Operation, header.IsFirstAttempt = a.path, a.id, a.id != u.sent
	header.AnnouncedByteCount, header.EndsExplicitly = u.window.source.byteCount, true
	message := &blocktreev1.UploadRequest{Header: header, ResumeToken: u.progress.token}
	// After an interruption, the call may reach several members that refuse it. Send them no data.
	if len(message.ResumeToken) > 0 {
		if err := call.send(message); err != nil && err != io.EOF {
			return err
		} else if !call.awaitAnswer() {
			return nil
		}
		message = &blocktreev1.UploadRequest{}
	}
	for position := u.progress.stored; call.awaitRoom(position); message = (&blocktreev1.UploadRequest{}) {
		u.window.release(call.neededFrom(position))
		data, isLast, err := u.window.part(ctx, position)
		// grpc-go cancels asynchronously, so the end of the file could arrive first.
		if ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			a.isFinal = true
			return err
		}
		message.Data, position = data, position+uint64(len(data))
		if isLast {
			message.TotalByteCount = proto.Uint64(position)
			u.sent, a.isSent = a.id, true
		}
		if err := call.send(message); err == io.EOF {
			break
		} else if err != nil {
			return err
		} else if isLast {
			return call.stream.CloseSend()
		}
	}
	return nil
}

// free gives up the stored pieces, even if the upload's context has ended. If no process deletes them, they expire.
func (u *upload) free(waitMax time.Duration) {
	token := u.progress.token
	if len(token) == 0 {
		return
	}
	u.progress = uploadProgress{}
	u.client.mutex.Lock()
	ctx, cancel := context.WithTimeout(u.client.background, patience)
	u.client.mutex.Unlock()
	// Unlike perform, a search does not open a closed client again.
	deletion := &search{
		client: u.client, operation: operation{path: u.holder.path, isRepeatable: true}, cluster: u.holder.cluster,
		asked: map[*process]bool{},
	}
	go func() {
		defer cancel()
		deletion.run(ctx, func(a *attempt) error {
			request := &blocktreev1.CancelUploadRequest{Path: a.path, ResumeToken: token}
			_, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).CancelUpload(ctx, request)
			return err
		})
	}()
	sleep(ctx, waitMax)
}
