// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"path"
	"strings"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// So generated clients take a Client as their connection.
var _ grpc.ClientConnInterface = (*Client)(nil)

// Invoke makes a unary call of the schema, for the clients in package blocktreev1. It goes to the process that serves
// the path in the request, and is repeated as the client's own operations are: if the request takes an operation id, it
// gets one. A call that changes something and takes no id is not repeated once a process may have performed it. A
// request about an open file goes to the process that has opened the file.
//
// Calls of other schemas, and calls whose metadata names an exposed server, follow the rules of [Client.Channel].
func (c *Client) Invoke(ctx context.Context, method string, request, answer interface{}, options ...grpc.CallOption) error {
	if channel := c.foreignChannel(ctx, method); channel != nil {
		err := channel.Invoke(ctx, method, request, answer, options...)
		if _, isOurs := err.(*Error); err == nil || isOurs {
			return err
		}
		failure := newError(err)
		failure.MayBeDone, failure.cause = true, err
		return failure
	}
	message, ok := request.(proto.Message)
	if !ok {
		return &Error{Code: codes.Internal, Message: "the request of " + method + " is no message of the schema"}
	}
	fields := message.ProtoReflect().Descriptor().Fields()
	operation := operationOf(method, message)
	operation.isRepeatable = isReading(method)
	operation.subject = strings.Join(pathsOf(message), " to ")
	operation.isChange = !operation.isRepeatable
	number := fields.ByName("operation")
	isID := number != nil && number.Message() == (&blocktreev1.OperationId{}).ProtoReflect().Descriptor()
	if isID && !message.ProtoReflect().Has(number) {
		operation.isRepeatable = true
		operation.takesID = true
		operation.canCancel = strings.HasPrefix(method, "/blocktree.v1.FilesystemService/")
	}
	if waits(message) {
		operation.class = longCall
	}
	var err error
	if operation.only, err = c.processOf(ctx, message); err != nil {
		return err
	}
	return c.perform(ctx, operation, func(a *attempt) error {
		sent := message
		if a.path != operation.path || a.id != nil {
			sent = proto.Clone(message)
		}
		if a.path != operation.path {
			field := fields.ByName("path")
			if field == nil {
				field = fields.ByName("directory")
			}
			if field == nil || len(pathsOf(message)) != 1 {
				a.isFinal = true
				return &Error{
					Code: codes.FailedPrecondition, Reason: reasonCrossGeneration,
					Message: "a symbolic link leads to " + a.path + ": name that path itself",
				}
			}
			sent.ProtoReflect().Set(field, protoreflect.ValueOfString(a.path))
		}
		if a.id != nil {
			sent.ProtoReflect().Set(number, protoreflect.ValueOfMessage(a.id.ProtoReflect()))
		}
		var receiver peer.Peer
		all := append([]grpc.CallOption{grpc.Peer(&receiver)}, options...)
		err := a.ClientConn.Invoke(ctx, method, sent, answer, all...)
		a.isSent = receiver.Addr != nil
		return err
	})
}

// pathFields are the fields of requests that say where in the tree they belong.
var pathFields = []protoreflect.Name{"path", "existing", "from", "to", "directory"}

func pathsOf(message proto.Message) []string {
	var paths []string
	for _, name := range pathFields {
		field := message.ProtoReflect().Descriptor().Fields().ByName(name)
		if field != nil && field.Kind() == protoreflect.StringKind && !field.IsList() {
			paths = append(paths, message.ProtoReflect().Get(field).String())
		}
	}
	return paths
}

// operationOf returns where a request of the schema must go. The request may be nil.
func operationOf(method string, request proto.Message) operation {
	var paths []string
	isPrivate := levelOf(method) == confidential
	if isPrivate {
		paths = shownPaths(request)
	} else if request != nil {
		paths = pathsOf(request)
	}
	return operation{
		path: commonPath(paths), hasTwoPaths: len(paths) > 1, showsNoPath: !isPrivate || len(paths) == 0,
		isFind: method == findMethod,
	}
}

// commonPath returns the deepest directory above all paths.
func commonPath(paths []string) string {
	if len(paths) == 0 {
		return "/"
	}
	common := paths[0]
	for _, other := range paths[1:] {
		// The process refuses relative paths, which never lead up to the root.
		common = path.Clean("/" + common)
		for common != "/" && !isWithin(other, common) {
			common = path.Dir(common)
		}
	}
	return common
}

// waits reports whether the answer to a request depends on another program.
func waits(message proto.Message) bool {
	fields := message.ProtoReflect().Descriptor().Fields()
	return fields.ByName("wait_ms") != nil || fields.ByName("timeout_ms") != nil
}

// processOf returns the process that has the open files of a request; nil if the request names none.
func (c *Client) processOf(ctx context.Context, message proto.Message) (*process, error) {
	var addresses []string
	switch request := message.(type) {
	case interface{ GetOpenFile() string }:
		addresses = []string{request.GetOpenFile()}
	case interface{ GetOpenFiles() []string }:
		addresses = request.GetOpenFiles()
	}
	name := ""
	for _, address := range addresses {
		if node := nodeOf(address); node != "" {
			if name != "" && name != node {
				return nil, newInvalidError("the files are open at different nodes: make one call for each node")
			}
			name = node
		}
	}
	if name == "" {
		return nil, nil
	}
	if err := c.begin(); err != nil {
		return nil, err
	}
	known := func() *process {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		return c.processes[name]
	}
	if known() == nil {
		// Another client has opened the file.
		if _, err := c.members(ctx, path.Dir(name)); err != nil {
			return nil, err
		}
	}
	return known(), nil
}

// isReading reports whether a call changes nothing, by its name in the schema.
func isReading(method string) bool {
	name := method[strings.LastIndex(method, "/")+1:]
	for _, prefix := range []string{"Find", "Get", "List", "Read", "Stat", "Watch"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// files returns the plain calls for files, made as [Client.Invoke] does.
func (c *Client) files() blocktreev1.FilesystemServiceClient {
	return blocktreev1.NewFilesystemServiceClient(c)
}
