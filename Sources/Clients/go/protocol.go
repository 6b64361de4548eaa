// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"net"
	"path"
	"strconv"
	"strings"
	"sync/atomic"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// protocol is the lowest protocol number that this package accepts. A node with a lower number or none is outdated,
	// and would silently ignore fields of requests.
	protocol = 2
	// protocolKey is the metadata in which a node sends its number, at the beginning of every answer.
	protocolKey = "blocktree-protocol"
	healthCheck = "/grpc.health.v1.Health/Check"
)

// A nodeConnection carries no change until one of its answers has had a sufficient protocol number. A refusal is not
// cached, so the node serves as soon as it is upgraded.
type nodeConnection struct {
	*grpc.ClientConn
	node string
	gate gate
	// Whether an answer has had a sufficient number since the last dial.
	hasNumber atomic.Bool
}

// checkedByAnswer is an option for a stream that only reads, and whose caller can repeat it at another node after the
// first Recv. Its first answer replaces the health check.
type checkedByAnswer struct{ grpc.EmptyCallOption }

// unchecked is an option for a unary call that an outdated node may answer. The answer must not reach the program.
type unchecked struct{ grpc.EmptyCallOption }

func hasOption[T grpc.CallOption](options []grpc.CallOption) bool {
	for _, option := range options {
		if _, ok := option.(T); ok {
			return true
		}
	}
	return false
}

// newNodeConnection returns a connection that grpc-go makes and renews by itself.
func newNodeConnection(
	node string, gate gate, dial func(context.Context, string) (net.Conn, error), options ...grpc.DialOption,
) (*nodeConnection, error) {
	c := &nodeConnection{node: node, gate: gate}
	dialer := grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
		// Another program may answer now.
		c.hasNumber.Store(false)
		return dial(ctx, name)
	})
	var err error
	// Any name will do, as the dialer knows the addresses.
	if c.ClientConn, err = grpc.Dial("passthrough:///process", append(options, dialer)...); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *nodeConnection) isChecked() bool {
	return c.hasNumber.Load() && c.GetState() == connectivity.Ready
}

// isHarmless reports whether a unary call changes nothing, or only creates state that expires by itself.
func isHarmless(method string, request any) bool {
	switch request := request.(type) {
	case *blocktreev1.FilesystemServiceOpenSessionRequest, *blocktreev1.ConnectRequest:
		return true
	case *blocktreev1.OpenFileRequest:
		return !request.GetWrites() && !request.GetCreates()
	}
	return isOfSchema(method) && isReading(method)
}

func isOfSchema(method string) bool { return strings.HasPrefix(method, "/blocktree.v1.") }

func (c *nodeConnection) Invoke(
	ctx context.Context, method string, request, answer any, options ...grpc.CallOption,
) error {
	call := callPrivacy(ctx, method, request, c.node)
	if call.isForeignTo(path.Dir(c.node)) {
		return newForeignError(c.node)
	}
	return c.gate.pass(ctx, c, call, func(ctx context.Context) error {
		return c.invoke(ctx, method, request, answer, options...)
	})
}

func (c *nodeConnection) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (stream grpc.ClientStream, err error) {
	call := callPrivacy(ctx, method, nil, c.node)
	if call.isForeignTo(path.Dir(c.node)) {
		return nil, newForeignError(c.node)
	}
	open := func(ctx context.Context) (err error) {
		stream, err = c.newStream(ctx, description, method, options...)
		return err
	}
	if _, isExposed := exposedScope(ctx); isExposed || !isOfSchema(method) || call.level != confidential {
		err = c.gate.pass(ctx, c, call, open)
		return stream, err
	}
	ctx, cancel := context.WithCancel(ctx)
	if err := c.gate.pass(ctx, c, call, open); err != nil {
		cancel()
		return nil, err
	}
	return &confinedStream{ClientStream: stream, node: c.node, cancel: cancel, isUnary: !description.ServerStreams}, nil
}

func (c *nodeConnection) invoke(
	ctx context.Context, method string, request, answer any, options ...grpc.CallOption,
) error {
	if !c.isChecked() && !hasOption[unchecked](options) {
		if isHarmless(method, request) {
			_, err := c.invokeAndCheck(ctx, method, request, answer, options...)
			return err
		} else if err := c.check(ctx); err != nil {
			return err
		}
	}
	return c.ClientConn.Invoke(ctx, method, request, answer, options...)
}

func (c *nodeConnection) newStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if c.isChecked() {
		return c.ClientConn.NewStream(ctx, description, method, options...)
	}
	if !hasOption[checkedByAnswer](options) {
		if err := c.check(ctx); err != nil {
			return nil, err
		}
		return c.ClientConn.NewStream(ctx, description, method, options...)
	}
	ctx, cancel := context.WithCancel(ctx)
	stream, err := c.ClientConn.NewStream(ctx, description, method, options...)
	if err != nil {
		cancel()
		return nil, err
	}
	return &uncheckedStream{ClientStream: stream, connection: c, cancel: cancel}, nil
}

// check makes a health check. Any answer with the number will do, even an error.
func (c *nodeConnection) check(ctx context.Context) error {
	isCurrent, err := c.invokeAndCheck(withoutRestriction(ctx), healthCheck, &emptypb.Empty{}, &emptypb.Empty{})
	if isCurrent {
		return nil
	}
	return err
}

func (c *nodeConnection) invokeAndCheck(
	ctx context.Context, method string, request, answer any, options ...grpc.CallOption,
) (isCurrent bool, err error) {
	var header, trailer metadata.MD
	options = append([]grpc.CallOption{grpc.Header(&header), grpc.Trailer(&trailer)}, options...)
	err = c.ClientConn.Invoke(ctx, method, request, answer, options...)
	return c.checkAnswer(header, trailer, answer, err)
}

// checkAnswer returns the call's own error, unless an outdated node has answered. Then it erases the answer.
func (c *nodeConnection) checkAnswer(header, trailer metadata.MD, answer any, err error) (bool, error) {
	if len(header) == 0 {
		header = trailer
	}
	// An answer has at least a content type. Without one, grpc-go itself has failed the call, which proves nothing.
	if len(header) == 0 && err != nil && err != io.EOF {
		return false, err
	}
	if values := header.Get(protocolKey); len(values) > 0 {
		if number, malformed := strconv.ParseUint(values[0], 10, 64); malformed == nil && number >= protocol {
			c.hasNumber.Store(true)
			return true, err
		}
	}
	if message, ok := answer.(proto.Message); ok {
		proto.Reset(message)
	}
	return false, &Error{
		Code: codes.Unavailable, Reason: reasonNotServing, Metadata: map[string]string{"cause": "RELEASE"},
		Message: c.node + " runs an older release of Blocktree; upgrade it.", isOutdated: true,
	}
}

// An uncheckedStream checks the node by its first answer.
type uncheckedStream struct {
	grpc.ClientStream
	connection *nodeConnection
	cancel     context.CancelFunc
	isChecked  bool
}

func (s *uncheckedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if !s.isChecked {
		var trailer metadata.MD
		if err != nil {
			trailer = s.Trailer()
		}
		header, _ := s.Header()
		s.isChecked, err = s.connection.checkAnswer(header, trailer, message, err)
	}
	if err != nil {
		s.cancel()
	}
	return err
}

// outdatedNodes tells from the errors of one round of attempts whether waiting can help.
type outdatedNodes struct {
	// The first node that was refused, and its error.
	node    *process
	refusal *Error
	// The last error of a current node, which may serve later, such as after an election.
	answer *Error
}

func (o *outdatedNodes) note(node *process, err *Error) {
	if !err.isOutdated && err.Reason != "" && !err.isWithheld {
		o.answer = err
	} else if err.isOutdated && o.refusal == nil {
		o.node, o.refusal = node, err
	}
}

// areAll reports whether a node is outdated, and all others were outdated, unreachable, or without the service.
func (o *outdatedNodes) areAll() bool { return o.refusal != nil && o.answer == nil }

// explain returns the error of the round, which names an outdated node. If there was no such node, it returns last.
func (o *outdatedNodes) explain(last *Error) *Error {
	if o.refusal == nil {
		return last
	} else if o.answer == nil {
		return o.refusal
	}
	result := *o.answer
	result.Message = strings.TrimSuffix(result.Message, ".") + "; " + o.refusal.Message
	return &result
}
