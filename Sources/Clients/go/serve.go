// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io"
	"math/rand"
	"strings"
	"sync"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

const (
	// concurrency is how many calls a service works on at a time.
	concurrency = 16
	// answerByteCountMax is how long an answer may be.
	answerByteCountMax = 1 << 20
	// refusalByteCountMax is how much of a refusal the caller gets.
	refusalByteCountMax = 1024
	// attachPauseMin and attachPauseMax lie between two attempts to host a service.
	attachPauseMin = 250 * time.Millisecond
	attachPauseMax = 4 * time.Second
)

// Message is a message that a service receives.
type Message struct {
	// Sender is the path of the caller's credential, which the process has verified.
	Sender string
	// Data is what the caller says, at most 1 MiB.
	Data []byte
	// IsCall tells whether the caller waits for an answer.
	IsCall bool
}

// Refusal is an error of a [Handler] that the caller gets to read. Of other errors, callers do not get the text.
type Refusal string

// Error returns the refusal.
func (r Refusal) Error() string { return string(r) }

// Handler handles a message, and returns the answer, at most 1 MiB. Calls are handled at the same time, up to 16 of
// them; messages that want no answer one after the other. The context ends when the caller waits no more.
type Handler func(ctx context.Context, message *Message) ([]byte, error)

// Serve hosts a service in a directory until the context ends. When the process that it uses stops, it goes on at
// another process of the directory. Before it returns, it handles the sent messages that it has received. Their context
// ends only if a handler then takes more than ten seconds.
//
// It takes the ownership of the directory or of the root directory, or a credential in the directory that names the
// service. Otherwise the error is [fs.ErrPermission].
func (c *Client) Serve(ctx context.Context, directory string, service string, handle Handler) error {
	if err := c.begin(); err != nil {
		return err
	}
	c.mutex.Lock()
	background := c.background
	c.mutex.Unlock()
	mailbox := newMailbox(ctx, handle)
	defer mailbox.close()
	// A handler that ignores its context must not delay the next connection.
	var handlers sync.WaitGroup
	defer handlers.Wait()
	pause, hasHosted := attachPauseMin, false
	for {
		processes, err := c.members(ctx, directory)
		if err == nil && len(processes) == 0 {
			err = &Error{
				Code: codes.NotFound, Reason: reasonPeerUnreachable,
				Message: directory + " has no node with keys; add a node or a gateway there",
			}
		}
		rand.Shuffle(len(processes), func(i, j int) { processes[i], processes[j] = processes[j], processes[i] })
		var outdated outdatedNodes
		keylessCount := 0
		for i := range processes {
			var wasHosted bool
			wasHosted, err = serveAt(ctx, bringForward(ctx, processes[i:]), service, handle, mailbox, &handlers)
			if wasHosted {
				pause, hasHosted = attachPauseMin, true
				break
			}
			outdated.note(processes[i], newError(err))
			if newError(err).isKeyless() {
				keylessCount++
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		// A running service outlasts the upgrade of its nodes.
		if !hasHosted && outdated.areAll() {
			return outdated.refusal
		} else if !hasHosted && len(processes) == keylessCount && (keylessCount > 0 || newError(err).isOutdated) {
			return err
		}
		if err != nil {
			switch failure := newError(err); failure.Code {
			case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.NotFound,
				codes.FailedPrecondition:
				return failure
			}
		}
		select {
		case <-time.After(pause):
		case <-background.Done():
			return newClosedError()
		case <-ctx.Done():
			return ctx.Err()
		}
		if pause *= 2; pause > attachPauseMax {
			pause = attachPauseMax
		}
	}
}

// A hosting is the stream over which a process hands messages to a service.
type hosting struct {
	handle Handler
	mutex  sync.Mutex
	stream blocktreev1.RelayService_AttachClient
}

// serveAt hosts a service at one process until the stream ends. It reports whether callers could reach the service.
func serveAt(
	ctx context.Context, process *process, service string, handle Handler, mailbox *mailbox, handlers *sync.WaitGroup,
) (bool, error) {
	streaming, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := blocktreev1.NewRelayServiceClient(process.connection(longCall)).Attach(streaming)
	if err != nil {
		return false, err
	}
	hosting := &hosting{handle: handle, stream: stream}
	registration := &blocktreev1.Registration{Services: []string{service}, Concurrency: concurrency, Confirms: true}
	hosting.send(&blocktreev1.AttachRequest{Request: &blocktreev1.AttachRequest_Registration{Registration: registration}})
	if _, err := stream.Recv(); err != nil {
		return false, err
	}
	for {
		answer, err := stream.Recv()
		if err == io.EOF {
			return true, nil
		} else if err != nil {
			return true, err
		}
		message := answer.GetMessage()
		if message == nil {
			continue
		}
		if message.Call == 0 {
			received := mailbox.add(message)
			hosting.send(&blocktreev1.AttachRequest{Request: &blocktreev1.AttachRequest_Replies{Replies: received}})
			continue
		}
		handlers.Add(1)
		go func() {
			defer handlers.Done()
			hosting.answer(streaming, message)
		}()
	}
}

func newMessage(message *blocktreev1.Message) *Message {
	return &Message{Sender: message.Sender, Data: message.GetPayload().GetData(), IsCall: message.Call != 0}
}

// send sends a request. If the stream has ended, the next Recv says why.
func (h *hosting) send(request *blocktreev1.AttachRequest) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	_ = h.stream.Send(request)
}

// answer handles a call.
func (h *hosting) answer(ctx context.Context, message *blocktreev1.Message) {
	if message.TimeLeftMs > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(message.TimeLeftMs)*time.Millisecond)
		defer cancel()
	}
	data, err := h.handle(ctx, newMessage(message))
	if err == nil && len(data) > answerByteCountMax {
		err = Refusal("the answer is too large")
	}
	reply := &blocktreev1.Reply{Call: message.Call}
	if err == nil {
		reply.Reply = &blocktreev1.Reply_Payload{Payload: &blocktreev1.Payload{Data: data}}
	} else {
		var refusal Refusal
		errors.As(err, &refusal)
		if len(refusal) > refusalByteCountMax {
			refusal = refusal[:refusalByteCountMax]
		}
		reply.Reply = &blocktreev1.Reply_Refusal{Refusal: strings.ToValidUTF8(string(refusal), "")}
	}
	h.send(&blocktreev1.AttachRequest{Request: &blocktreev1.AttachRequest_Reply{Reply: reply}})
}
