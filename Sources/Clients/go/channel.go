// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"net/url"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// The metadata that names an exposed server.
const (
	scopeKey   = "blocktree-scope"
	serviceKey = "blocktree-service"
)

// Channel returns a connection for a program's own stubs, to the servers that btrpc expose offers as a service in a
// directory. It shares the client's connections, so it needs no Close.
//
// A call is sent again only if it provably has not begun at any server. It waits up to ten seconds for a server, and
// thirty for a process, or with [grpc.WaitForReady] until its context ends. A server's status arrives unchanged. Our
// reasons come as an [Error]. The channel replaces the caller's metadata whose names begin with "blocktree-".
func (c *Client) Channel(scope string, service string) grpc.ClientConnInterface {
	return channel{client: c, scope: scope, service: service}
}

// A channel makes foreign calls, whose effects the client does not know.
type channel struct {
	client         *Client
	scope, service string
	// Whether the caller's own metadata names the server, if any.
	keepsMetadata bool
	// Whether that metadata leaves the directory to the node.
	hasNoScope bool
}

// foreignChannel returns the channel for a call on the client itself; nil for a call of the schema to a process.
func (c *Client) foreignChannel(ctx context.Context, method string) *channel {
	scope, isNamed := exposedScope(ctx)
	if !isNamed && isOfSchema(method) {
		return nil
	} else if len(scope) == 0 {
		return &channel{client: c, scope: "/", keepsMetadata: true, hasNoScope: true}
	}
	return &channel{client: c, scope: scope[0], keepsMetadata: true}
}

// exposedScope reports whether the metadata of a call names an exposed server, and returns its scope if it has one.
func exposedScope(ctx context.Context) (scope []string, isNamed bool) {
	fields, _ := metadata.FromOutgoingContext(ctx)
	for key, values := range fields {
		key = strings.ToLower(key)
		isNamed = isNamed || key == scopeKey || key == serviceKey
		if key == scopeKey && len(values) > 0 {
			// A malformed scope becomes empty, which NewStream refuses.
			directory, _ := url.PathUnescape(values[0])
			scope = []string{directory}
		}
	}
	return scope, isNamed
}

func (c channel) Invoke(ctx context.Context, method string, request, answer any, options ...grpc.CallOption) error {
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{}, method, options...)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil {
		return err
	}
	return stream.RecvMsg(answer)
}

func (c channel) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if !isClean(c.scope) {
		return nil, newScopeError(c.scope)
	}
	if !c.keepsMetadata {
		ctx = c.withMetadata(ctx)
	}
	operation := operation{path: c.scope, class: longCall, isForeign: true, showsNoPath: c.hasNoScope}
	for _, option := range options {
		if choice, ok := option.(grpc.FailFastCallOption); ok {
			operation.waitsForever = !choice.FailFast
		}
	}
	// Otherwise grpc-go would wait for one process, although another one is ready.
	options = append(append([]grpc.CallOption(nil), options...), grpc.WaitForReady(false))
	call := &foreignCall{client: c.client, description: description, method: method, options: options}
	if err := call.begin(ctx, operation); err != nil {
		return nil, err
	}
	return call, nil
}

func (c channel) withMetadata(ctx context.Context) context.Context {
	fields := metadata.Pairs(
		scopeKey, (&url.URL{Path: c.scope}).EscapedPath(), serviceKey, (&url.URL{Path: c.service}).EscapedPath())
	own, _ := metadata.FromOutgoingContext(ctx)
	for key, values := range own {
		if !strings.HasPrefix(strings.ToLower(key), "blocktree-") {
			fields.Append(key, values...)
		}
	}
	return metadata.NewOutgoingContext(ctx, fields)
}
