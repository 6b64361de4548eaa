// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
)

// A foreignCall is a call of a channel. A goroutine makes its attempts, so a caller that only sends is redirected, too.
type foreignCall struct {
	client      *Client
	description *grpc.StreamDesc
	method      string
	options     []grpc.CallOption

	ctx      context.Context
	cancel   context.CancelFunc
	requests *replayBuffer
	// Only the sending goroutine of the caller uses this field.
	hasSentAll bool

	// Closed when first is set.
	opened chan struct{}
	first  grpc.ClientStream
	// Closed when no further attempt follows, and the fields below are final.
	decided chan struct{}
	last    grpc.ClientStream
	header  metadata.MD
	// The end of a call that got no header; io.EOF for the status OK.
	err error
}

// begin returns when the first attempt has a stream.
func (c *foreignCall) begin(ctx context.Context, operation operation) error {
	c.requests, c.opened, c.decided = newReplayBuffer(), make(chan struct{}), make(chan struct{})
	c.ctx, c.cancel = context.WithCancel(c.requests.counting(ctx))
	go func() {
		defer c.cancel()
		if err := c.client.perform(c.ctx, operation, c.try); c.err == nil {
			c.err = err
		}
		close(c.decided)
		if c.err != nil {
			c.requests.stop()
			return
		}
		c.requests.commit()
		<-c.last.Context().Done()
	}()
	select {
	case <-c.opened:
	case <-c.decided:
		if c.first == nil {
			return c.err
		}
	}
	return nil
}

// try makes an attempt, and waits for the beginning of its answer. The search sees only failures that prove that the
// call has not begun.
func (c *foreignCall) try(a *attempt) error {
	stream, err := a.ClientConn.NewStream(c.ctx, c.description, c.method, c.options...)
	if err != nil {
		if newError(err).Code == codes.DeadlineExceeded {
			// The node may be frozen, and has not answered the health check.
			a.cluster.postpone(a.process)
		}
		return err
	}
	c.last = stream
	c.requests.sendTo(stream)
	if c.first == nil {
		c.first = stream
		close(c.opened)
	}
	// The process may be lost before it answers this call.
	c.client.learnMembers(c.ctx, a.cluster, a.process.connection(shortCall))
	// A header has at least a content type.
	if c.header, err = stream.Header(); len(c.header) > 0 {
		return nil
	} else if err == nil {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if canReplay := c.requests.wait(); canReplay && isUnbegun(newError(err), stream.Trailer()) {
		return err
	}
	c.err = c.result(err)
	failure, isOurs := c.err.(*Error)
	if !isOurs {
		return nil
	}
	// A frozen process keeps its connection, so only deadlines reveal it.
	if failure.Code == codes.Unavailable || failure.Code == codes.DeadlineExceeded {
		a.cluster.postpone(a.process)
	}
	a.isFinal = true
	return err
}

// isUnbegun reports whether the end of a stream without a header proves that no server has got the call.
func isUnbegun(failure *Error, trailer metadata.MD) bool {
	if len(trailer) > 0 {
		// Processes remove our reasons from a server's status.
		return contains([]string{reasonNotExposed, reasonRedirected, reasonLimitReached}, failure.Reason)
	}
	// grpc-go reports GOAWAY and REFUSED_STREAM only by these texts. A server can pass on the same texts, but a received
	// status has a content type in its trailer.
	return failure.Code == codes.Unavailable && contains([]string{
		"the connection is draining",
		"the stream is rejected because server is draining the connection",
		"stream terminated by RST_STREAM with error code: REFUSED_STREAM",
	}, failure.Message)
}

// result translates an error of the last stream, unless it is the server's status.
func (c *foreignCall) result(err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	failure, trailer := newError(err), c.last.Trailer()
	// After a header, the server's UNAVAILABLE looks like a lost connection.
	if failure.Reason == "" && (len(trailer) > 0 || len(c.header) > 0) {
		return err
	}
	failure.MayBeDone = len(c.header) > 0 || !isUnbegun(failure, trailer)
	return failure
}

func (c *foreignCall) SendMsg(message any) error {
	if c.hasSentAll {
		c.cancel()
		return &Error{Code: codes.Internal, Message: "SendMsg was called after the last request"}
	}
	// Encode it now: the caller may change the message before it is replayed.
	encoded, isEncoded := message.(*grpc.PreparedMsg)
	if !isEncoded {
		encoded = &grpc.PreparedMsg{}
		if err := encoded.Encode(c, message); err != nil {
			c.cancel()
			return err
		}
	}
	err := c.requests.add(*encoded)
	if !c.description.ClientStreams {
		// Generated code asks RecvMsg for the status only if SendMsg succeeds.
		return c.CloseSend()
	}
	return err
}

func (c *foreignCall) CloseSend() error {
	if !c.hasSentAll {
		c.hasSentAll = true
		c.requests.end()
	}
	return nil
}

func (c *foreignCall) RecvMsg(message any) error {
	if <-c.decided; c.err != nil {
		return c.err
	}
	return c.result(c.last.RecvMsg(message))
}

// Header leaves errors to RecvMsg, as grpc-go does.
func (c *foreignCall) Header() (metadata.MD, error) {
	if <-c.decided; c.err != nil {
		return nil, nil
	}
	return c.header.Copy(), nil
}

func (c *foreignCall) Trailer() metadata.MD {
	select {
	case <-c.decided:
		return c.last.Trailer()
	default:
		return nil
	}
}

func (c *foreignCall) Context() context.Context { return callContext{c.ctx, c.first.Context()} }

// A callContext lasts for all attempts, and has the values that grpc-go gave the first one, such as the codec.
type callContext struct {
	context.Context
	values context.Context
}

func (c callContext) Value(key any) any {
	if value := c.Context.Value(key); value != nil {
		return value
	}
	return c.values.Value(key)
}
