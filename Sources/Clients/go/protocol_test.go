// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io"
	"net"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

var currentNumber = strconv.Itoa(protocol)

// newMockNode returns a server that announces the protocol number as a node does. It passes unknown calls to handle,
// except for health checks.
func newMockNode(t *testing.T, handle grpc.StreamHandler) *grpc.Server {
	fields := announcement(currentNumber)
	server := grpc.NewServer(
		grpc.MaxRecvMsgSize(receiveByteCountMax),
		grpc.UnknownServiceHandler(func(server any, stream grpc.ServerStream) error {
			if method, _ := grpc.MethodFromServerStream(stream); method == healthCheck || handle == nil {
				return status.Error(codes.Unimplemented, "")
			}
			return handle(server, stream)
		}),
		grpc.UnaryInterceptor(func(ctx context.Context, in any, _ *grpc.UnaryServerInfo, f grpc.UnaryHandler) (any, error) {
			_ = grpc.SetHeader(ctx, fields)
			return f(ctx, in)
		}),
		grpc.StreamInterceptor(func(in any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, f grpc.StreamHandler) error {
			stream.SetTrailer(fields)
			return f(in, announcingStream{stream, fields})
		}),
	)
	t.Cleanup(server.Stop)
	return server
}

func announcement(number string) metadata.MD {
	if number == "" {
		return nil
	}
	return metadata.Pairs(protocolKey, number)
}

// An announcingStream adds fields to its header, but sends none for an early failure.
type announcingStream struct {
	grpc.ServerStream
	fields metadata.MD
}

func (s announcingStream) SendHeader(fields metadata.MD) error {
	return s.ServerStream.SendHeader(metadata.Join(s.fields, fields))
}

func (s announcingStream) SendMsg(message any) error {
	_ = s.SetHeader(s.fields)
	return s.ServerStream.SendMsg(message)
}

// A recordingNode performs every call, and records its name.
type recordingNode struct {
	// How many more calls fail because there is no leader.
	election atomic.Int32

	mutex  sync.Mutex
	number string
	calls  []string
}

func (n *recordingNode) server(t *testing.T) *grpc.Server {
	server := grpc.NewServer(grpc.UnknownServiceHandler(n.handle))
	t.Cleanup(server.Stop)
	return server
}

func (n *recordingNode) handle(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	n.mutex.Lock()
	n.calls = append(n.calls, path.Base(method))
	fields := announcement(n.number)
	n.mutex.Unlock()
	if n.election.Add(-1) >= 0 {
		stream.SetTrailer(fields)
		return &Error{Code: codes.Unavailable, Reason: reasonNotLeader, Message: "There is no leader."}
	}
	_ = stream.SetHeader(fields)
	info := &blocktreev1.FileInfo{Type: blocktreev1.FileType_FILE_TYPE_FILE}
	switch path.Base(method) {
	case "OpenSession":
		return stream.SendMsg(&blocktreev1.FilesystemServiceOpenSessionResponse{Session: make([]byte, 16)})
	case "Stat":
		return stream.SendMsg(&blocktreev1.StatResponse{Info: info})
	case "Read":
		return stream.SendMsg(&blocktreev1.ReadResponse{Info: info})
	}
	return stream.SendMsg(&emptypb.Empty{})
}

// announce changes the number, and returns the calls so far.
func (n *recordingNode) announce(number string) string {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	calls := strings.Join(n.calls, " ")
	n.number, n.calls = number, nil
	return calls
}

func expectOutdated(t *testing.T, name string, err error) {
	t.Helper()
	var failure *Error
	if !errors.As(err, &failure) || failure.Code != codes.Unavailable || failure.Reason != reasonNotServing ||
		failure.Metadata["cause"] != "RELEASE" || failure.MayBeDone ||
		failure.Message != "/process runs an older release of Blocktree; upgrade it." {
		t.Errorf("%s gives %v", name, err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestOutdatedNodesGetNoChange(t *testing.T) {
	ctx := limited(t)
	for name, operation := range map[string]func(*Client) error{
		"stat":     func(c *Client) error { return errorOf(c.Stat(ctx, "/file")) },
		"read":     func(c *Client) error { return errorOf(c.ReadFile(ctx, "/file")) },
		"remove":   func(c *Client) error { return c.Remove(ctx, "/file") },
		"write":    func(c *Client) error { return c.WriteFile(ctx, "/file", nil) },
		"upload":   func(c *Client) error { return errorOf(c.Upload(ctx, "/file", io.MultiReader())) },
		"append":   func(c *Client) error { return c.Append(ctx, "/file", []byte("a")) },
		"lock":     func(c *Client) error { return errorOf(c.Lock(ctx, "/file", nil)) },
		"send":     func(c *Client) error { return c.Send(ctx, "/", "service", nil) },
		"call all": func(c *Client) error { return errorOf(c.CallAll(ctx, "/", "service", nil)) },
		"serve":    func(c *Client) error { return c.Serve(ctx, "/", "service", nil) },
		"stream":   func(c *Client) error { return errorOf(c.files().Session(ctx)) },
		"watch": func(c *Client) error {
			watch := c.Watch(ctx, "/", nil)
			watch.Next()
			return watch.Err()
		},
		"channel": func(c *Client) error {
			return c.Channel("/", "stock").Invoke(ctx, "/shop.Stock/Take", &emptypb.Empty{}, &emptypb.Empty{})
		},
	} {
		for _, hasSession := range []bool{false, true} {
			old, current := &recordingNode{}, &recordingNode{number: currentNumber}
			server := current.server(t)
			client := newPlainClient(t, old.server(t).Serve, server.Serve)
			pool := client.clusters["/"].processes[1].pool
			if hasSession {
				must(t, client.Remove(ctx, "/file"))
			}
			server.Stop()
			eventually(t, "the client notices the loss", func() bool { return !pool.isConnected() })
			expectOutdated(t, name, operation(client))
			for _, call := range strings.Fields(old.announce("")) {
				if !contains([]string{"Check", "ListHosts", "OpenSession", "Read", "Stat", "Watch"}, call) {
					t.Errorf("%s: the outdated node got %s", name, call)
				}
			}
		}
	}
}

func TestProtocolNumbers(t *testing.T) {
	for _, number := range []string{"", strconv.Itoa(protocol - 1), "two"} {
		node := &recordingNode{number: number}
		client := newPlainClient(t, node.server(t).Serve)
		expectOutdated(t, "the number "+number, client.Remove(limited(t), "/file"))
		answer := &blocktreev1.StatResponse{}
		err := client.Invoke(limited(t), "/blocktree.v1.FilesystemService/Stat", &blocktreev1.StatRequest{}, answer)
		if err == nil || answer.Info != nil {
			t.Errorf("the program gets the answer %v", answer)
		}
		node.announce(strconv.Itoa(protocol + 8))
		must(t, client.Remove(limited(t), "/file"))
	}
}

func TestOnlyAFirstChangeNeedsAHealthCheck(t *testing.T) {
	ctx := limited(t)
	for expected, first := range map[string]func(*Client) error{
		"Stat Send":               func(c *Client) error { return errorOf(c.Stat(ctx, "/file")) },
		"Read Send":               func(c *Client) error { return errorOf(c.ReadFile(ctx, "/file")) },
		"OpenSession Remove Send": func(c *Client) error { return c.Remove(ctx, "/file") },
		"Check Send Send":         func(c *Client) error { return c.Send(ctx, "/", "service", nil) },
	} {
		node := &recordingNode{number: currentNumber}
		client := newPlainClient(t, node.server(t).Serve)
		must(t, first(client))
		must(t, client.Send(ctx, "/", "service", nil))
		if calls := node.announce(""); calls != expected {
			t.Errorf("the calls are %q instead of %q", calls, expected)
		}
	}
}

func TestWaitsForAnElectionBesideOutdatedNodes(t *testing.T) {
	old, current := &recordingNode{}, &recordingNode{number: currentNumber}
	current.election.Store(3)
	client := newPlainClient(t, old.server(t).Serve, current.server(t).Serve, old.server(t).Serve)
	must(t, client.Remove(limited(t), "/file"))
	if strings.Contains(old.announce(""), "Remove") || !strings.Contains(current.announce(""), "Remove") {
		t.Error("the wrong node has removed the file")
	}
}

func TestEachNewConnectionIsChecked(t *testing.T) {
	node, addresses := &recordingNode{number: currentNumber}, make(chan string, 1)
	server := node.server(t)
	client := newPlainClient(t, func(listener net.Listener) error {
		addresses <- listener.Addr().String()
		return server.Serve(listener)
	})
	must(t, client.Remove(limited(t), "/file"))
	server.Stop()
	pool := client.clusters["/"].processes[0].pool
	eventually(t, "the client notices the loss", func() bool { return !pool.isConnected() })
	node.announce("")
	listener, err := net.Listen("tcp", <-addresses)
	must(t, err)
	go node.server(t).Serve(listener)
	expectOutdated(t, "a downgraded node", client.Remove(limited(t), "/file"))
	if calls := node.announce(""); calls != "Check" {
		t.Errorf("the calls are %q", calls)
	}
}
