// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"strings"
	"sync"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// NewStream begins a streaming call of the schema, for the clients in package blocktreev1, at the process that the
// client would ask first. A Read or Write of an open file goes to the process that has opened the file. The call is not
// repeated, and redirects are errors: [Client.Open], [Client.Upload] and [Client.Serve] do better. A request with a
// path outside the directory of that process ends the call with the reason CROSS_GENERATION.
//
// Calls of other schemas, and calls whose metadata names an exposed server, follow the rules of [Client.Channel].
func (c *Client) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if channel := c.foreignChannel(ctx, method); channel != nil {
		return channel.NewStream(ctx, description, method, options...)
	}
	open := func(first interface{}) (stream grpc.ClientStream, err error) {
		request, _ := first.(proto.Message)
		operation := operationOf(method, request)
		operation.class = longCall
		if write, ok := first.(interface {
			GetHeader() *blocktreev1.WriteHeader
		}); ok {
			first = write.GetHeader()
		}
		if message, ok := first.(proto.Message); ok {
			if operation.only, err = c.processOf(ctx, message); err != nil {
				return nil, err
			}
		}
		err = c.perform(ctx, operation, func(a *attempt) (err error) {
			stream, err = a.ClientConn.NewStream(ctx, description, method, options...)
			return err
		})
		return stream, err
	}
	name := strings.TrimPrefix(method, "/blocktree.v1.FilesystemService/")
	if !description.ClientStreams || name == "Upload" || name == "Write" {
		return &deferredStream{ctx: ctx, open: open}, nil
	}
	return open(nil)
}

// A deferredStream begins with its first message, which decides the process.
type deferredStream struct {
	ctx  context.Context
	open func(first interface{}) (grpc.ClientStream, error)

	once   sync.Once
	stream grpc.ClientStream
	err    error
}

func (s *deferredStream) begin(first interface{}) error {
	s.once.Do(func() { s.stream, s.err = s.open(first) })
	return s.err
}

func (s *deferredStream) Context() context.Context { return s.ctx }

func (s *deferredStream) SendMsg(message interface{}) error {
	if err := s.begin(message); err != nil {
		return err
	}
	return s.stream.SendMsg(message)
}

func (s *deferredStream) RecvMsg(message interface{}) error {
	if err := s.begin(nil); err != nil {
		return err
	}
	return s.stream.RecvMsg(message)
}

func (s *deferredStream) CloseSend() error {
	// grpc-go cancels asynchronously, so the end of an abandoned write could arrive first.
	if err := s.ctx.Err(); err != nil {
		return newError(err)
	}
	if err := s.begin(nil); err != nil {
		return err
	}
	return s.stream.CloseSend()
}

func (s *deferredStream) Header() (metadata.MD, error) {
	if err := s.begin(nil); err != nil {
		return nil, err
	}
	return s.stream.Header()
}

func (s *deferredStream) Trailer() metadata.MD {
	if s.begin(nil) != nil {
		return nil
	}
	return s.stream.Trailer()
}
