// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// A scriptedProcess answers calls from a list of errors, in which nil is a success, and records the calls.
type scriptedProcess struct {
	blocktreev1.UnimplementedFilesystemServiceServer
	wasApplied bool

	mutex   sync.Mutex
	answers []error
	calls   []string
}

func (p *scriptedProcess) answer(name string, id *blocktreev1.OperationId) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.calls = append(p.calls, name)
	if len(p.calls) > len(p.answers) || id.GetSequence() != 1 {
		return &Error{Code: codes.Internal, Message: "unexpected call"}
	}
	return p.answers[len(p.calls)-1]
}

func (p *scriptedProcess) OpenSession(
	context.Context, *blocktreev1.FilesystemServiceOpenSessionRequest,
) (*blocktreev1.FilesystemServiceOpenSessionResponse, error) {
	return &blocktreev1.FilesystemServiceOpenSessionResponse{Session: make([]byte, 16)}, nil
}

func (p *scriptedProcess) MakeDirectory(
	_ context.Context, request *blocktreev1.MakeDirectoryRequest,
) (*blocktreev1.MakeDirectoryResponse, error) {
	return &blocktreev1.MakeDirectoryResponse{}, p.answer("make", request.Operation)
}

func (p *scriptedProcess) Write(stream blocktreev1.FilesystemService_WriteServer) error {
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	return p.answer("write", request.GetHeader().GetOperation())
}

func (p *scriptedProcess) CancelOperation(
	_ context.Context, request *blocktreev1.CancelOperationRequest,
) (*blocktreev1.CancelOperationResponse, error) {
	return &blocktreev1.CancelOperationResponse{WasApplied: p.wasApplied}, p.answer("cancel", request.Cancelled)
}

// newScriptedClient starts a process on loopback without TLS, and returns a client that knows only this process.
func newScriptedClient(t *testing.T, p blocktreev1.FilesystemServiceServer) *Client {
	server := newMockNode(t, nil)
	blocktreev1.RegisterFilesystemServiceServer(server, p)
	return newPlainClient(t, server.Serve)
}

// An openGate passes every call, because a connection without TLS has no key. mockDomain has nodes with proofs.
type openGate struct{}

func (openGate) pass(ctx context.Context, _ *nodeConnection, _ privacy, send func(context.Context) error) error {
	return send(ctx)
}

func (openGate) prove(context.Context, *nodeConnection) error { return nil }

// newPlainClient returns a client that asks these servers in order, as the processes of the root directory.
func newPlainClient(t *testing.T, servers ...func(net.Listener) error) *Client {
	root := newCluster("/")
	root.isHome = true
	anonymous := &profile{folder: t.TempDir()}
	for _, serve := range servers {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		go serve(listener)
		pool := newConnectionPool(func() (*nodeConnection, error) {
			dial := func(ctx context.Context, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "tcp", listener.Addr().String())
			}
			return newNodeConnection(
				"/process", openGate{}, dial, grpc.WithInsecure(), grpc.WithStatsHandler(requestCounter{}))
		}, false)
		t.Cleanup(pool.close)
		pool.awaitDial(limited(t))
		root.add(&process{path: "/process", profile: anonymous, pool: pool, checks: &newsChecks{}})
	}
	return &Client{
		background: limited(t),
		Processes:  []Process{{Path: "/process"}}, profile: anonymous, clusters: map[string]*cluster{"/": root},
	}
}

func TestRefusedRetries(t *testing.T) {
	lost := &Error{Code: codes.Unavailable, Reason: "SHUTTING_DOWN"}
	exists := &Error{Code: codes.AlreadyExists, Reason: reasonAlreadyExists}
	forgotten := &Error{Code: codes.FailedPrecondition, Reason: reasonSessionUnknown}
	late := &Error{Code: codes.DeadlineExceeded}
	for _, expected := range []struct {
		answers    []error
		wasApplied bool
		calls      string
		code       codes.Code
		mayBeDone  bool
	}{
		{[]error{exists}, false, "make", exists.Code, false},
		{[]error{lost, forgotten}, false, "make make", forgotten.Code, true},
		{[]error{lost, exists, nil}, false, "make make cancel", exists.Code, false},
		{[]error{lost, exists, nil}, false, "write write cancel", exists.Code, false},
		{[]error{lost, exists, lost, nil}, false, "make make cancel cancel", exists.Code, false},
		{[]error{lost, exists, nil, nil}, true, "make make cancel make", codes.OK, false},
		{[]error{lost, exists, nil, exists}, true, "make make cancel make", exists.Code, true},
		{[]error{lost, exists, forgotten}, false, "make make cancel", exists.Code, true},
		{[]error{lost, exists, late}, false, "make make cancel", late.Code, true},
	} {
		process := &scriptedProcess{answers: expected.answers, wasApplied: expected.wasApplied}
		var err error
		if client := newScriptedClient(t, process); strings.HasPrefix(expected.calls, "write") {
			_, err = client.Upload(limited(t), "/file", strings.NewReader("text"))
		} else {
			err = client.Mkdir(limited(t), "/directory")
		}
		process.mutex.Lock()
		calls := strings.Join(process.calls, " ")
		process.mutex.Unlock()
		if calls != expected.calls || newError(err).Code != expected.code || newError(err).MayBeDone != expected.mayBeDone {
			t.Errorf("%+v: the calls are %q, and the result is %v", expected, calls, err)
		}
	}
}

func TestForeignCallsWaitLongerForAProcess(t *testing.T) {
	for reason, expected := range map[string]int{reasonNotExposed: 1, reasonPeerUnreachable: 2} {
		client, count := newScriptedClient(t, &scriptedProcess{}), 0
		s := &search{
			client: client, operation: operation{path: "/", isForeign: true}, cluster: client.clusters["/"],
			asked: map[*process]bool{},
		}
		err := s.run(limited(t), func(*attempt) error {
			count++
			// Each attempt uses up the time that is left.
			s.end = time.Now()
			return &Error{Code: codes.Unavailable, Reason: reason}
		})
		if count != expected || newError(err).Reason != reason {
			t.Errorf("%s: %d attempts end with %v", reason, count, err)
		}
	}
}

func TestWaitsBesideAStorageOnlyNode(t *testing.T) {
	stopping, unknown := &Error{Code: codes.Unavailable, Reason: "SHUTTING_DOWN"}, &Error{Code: codes.Unimplemented}
	follower := &Error{Code: codes.Unavailable, Reason: reasonNotLeader, Metadata: map[string]string{"leader": "?"}}
	for name, expected := range map[string]struct {
		answers []error
		code    codes.Code
	}{
		"a restart":            {[]error{stopping, unknown, nil}, codes.OK},
		"no node has the call": {[]error{unknown, unknown}, codes.Unimplemented},
		"the leader lacks it":  {[]error{follower, unknown}, codes.Unimplemented},
	} {
		server := newMockNode(t, nil)
		client, count := newPlainClient(t, server.Serve, server.Serve), 0
		err := client.perform(limited(t), operation{path: "/", isRepeatable: true}, func(*attempt) error {
			if count++; count > len(expected.answers) {
				return nil
			}
			return expected.answers[count-1]
		})
		if count != len(expected.answers) || newError(err).Code != expected.code {
			t.Errorf("%s: %d attempts end with %v", name, count, err)
		}
	}
}
