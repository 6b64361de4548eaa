// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"path"
	"reflect"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"
)

func TestAppendIsFirstAttemptUntilItMayBeDone(t *testing.T) {
	reasons := []string{reasonNotLeader, reasonNotServing, reasonNotLeader}
	flags := make(chan bool, 8)
	server := newMockNode(t, func(_ any, stream grpc.ServerStream) error {
		switch method, _ := grpc.MethodFromServerStream(stream); path.Base(method) {
		case "OpenSession":
			return stream.SendMsg(&blocktreev1.FilesystemServiceOpenSessionResponse{Session: make([]byte, 16)})
		case "Write":
			request := &blocktreev1.WriteRequest{}
			if err := stream.RecvMsg(request); err != nil {
				return err
			}
			flags <- request.Header.IsFirstAttempt
			if count := len(flags); count <= len(reasons) {
				return &Error{Code: codes.Unavailable, Reason: reasons[count-1]}
			}
		}
		return stream.SendMsg(&emptypb.Empty{})
	})
	client := newPlainClient(t, server.Serve)
	must(t, client.Append(limited(t), "/file", []byte("a")))
	must(t, client.Append(limited(t), "/file", nil))
	var found []bool
	for len(flags) > 0 {
		found = append(found, <-flags)
	}
	if !reflect.DeepEqual(found, []bool{true, true, false, false, true}) {
		t.Errorf("is_first_attempt is %v", found)
	}
}
