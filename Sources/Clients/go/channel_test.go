// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/genproto/googleapis/rpc/context/attribute_context"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

var notExposed = &Error{Code: codes.Unavailable, Reason: reasonNotExposed}

// A joiner reads all requests of a call. Then it fails, or answers with their joined texts.
type joiner struct {
	err         error
	sendsHeader bool
	callCount   atomic.Int32
}

func (j *joiner) server(t *testing.T) func(net.Listener) error {
	return newMockNode(t, j.handle).Serve
}

func (j *joiner) handle(_ any, stream grpc.ServerStream) error {
	j.callCount.Add(1)
	if j.sendsHeader {
		_ = stream.SendHeader(nil)
	}
	var joined strings.Builder
	for request := wrapperspb.String(""); stream.RecvMsg(request) == nil; {
		joined.WriteString(request.Value)
	}
	if j.err != nil {
		return j.err
	}
	return stream.SendMsg(wrapperspb.String(joined.String()))
}

// frameServer accepts one connection, passes its health check, and closes it if answer fails for the next call.
func frameServer(answer func(*http2.Framer) error) func(net.Listener) error {
	return func(listener net.Listener) error {
		connection, err := listener.Accept()
		if listener.Close(); err != nil {
			return err
		}
		defer connection.Close()
		_, _ = io.CopyN(io.Discard, connection, int64(len(http2.ClientPreface)))
		framer := http2.NewFramer(connection, connection)
		for err = framer.WriteSettings(); err == nil; {
			var frame http2.Frame
			if frame, err = framer.ReadFrame(); err != nil || frame.Header().Type != http2.FrameData {
				continue
			} else if frame.Header().StreamID == 1 {
				err = answerHealthCheck(framer)
			} else {
				err = answer(framer)
			}
		}
		return err
	}
}

func answerHealthCheck(framer *http2.Framer) error {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, field := range [][2]string{
		{":status", "200"}, {"content-type", "application/grpc"}, {protocolKey, currentNumber}, {"grpc-status", "12"},
	} {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}
	return framer.WriteHeaders(
		http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true})
}

func TestForeignCallsAreRepeatedOnlyWithProof(t *testing.T) {
	failing := func(err error) func(net.Listener) error { return (&joiner{err: err}).server(t) }
	const refused = "stream terminated by RST_STREAM with error code: REFUSED_STREAM"
	for name, expected := range map[string]struct {
		first func(net.Listener) error
		code  codes.Code
	}{
		"down":        {net.Listener.Close, codes.OK},
		"not exposed": {failing(notExposed), codes.OK},
		"full":        {failing(&Error{Code: codes.ResourceExhausted, Reason: reasonLimitReached}), codes.OK},
		"refused": {
			frameServer(func(f *http2.Framer) error { return f.WriteRSTStream(3, http2.ErrCodeRefusedStream) }), codes.OK,
		},
		"going away":     {frameServer(func(f *http2.Framer) error { return f.WriteGoAway(1, 0, nil) }), codes.OK},
		"lost":           {frameServer(func(*http2.Framer) error { return io.EOF }), codes.Unavailable},
		"passed on":      {failing(status.Error(codes.Unavailable, refused)), codes.Unavailable},
		"after a header": {(&joiner{err: notExposed, sendsHeader: true}).server(t), codes.Unavailable},
		"unknown":        {failing(status.Error(codes.Unimplemented, "")), codes.Unimplemented},
		"busy":           {failing(&Error{Code: codes.Aborted, Reason: reasonBusy}), codes.Aborted},
	} {
		for _, way := range []string{"channel", "other schema", "metadata"} {
			second, ctx, method := &joiner{}, limited(t), "/shop.Stock/Get"
			client := newPlainClient(t, expected.first, second.server(t))
			connection := grpc.ClientConnInterface(client)
			if way == "channel" {
				connection = client.Channel("/", "stock")
			} else if way == "metadata" {
				ctx, method = metadata.AppendToOutgoingContext(ctx, serviceKey, "stock"), "/blocktree.v1.FilesystemService/Stat"
			}
			// Its field "operation" is a string.
			request, answer := &attribute_context.AttributeContext_Api{Service: "bolt"}, wrapperspb.String("")
			err := connection.Invoke(ctx, method, request, answer, grpc.WaitForReady(true), grpc.UseCompressor(gzip.Name))
			count := second.callCount.Load()
			if status.Code(err) != expected.code || (count == 1) != (err == nil) || (answer.Value == "bolt") != (err == nil) {
				t.Errorf("%s, by %s: the second process got %d calls, and the result is %v", name, way, count, err)
			}
		}
	}
}

func TestNewCallsLeaveASilentProcess(t *testing.T) {
	second := &joiner{}
	silent := frameServer(func(*http2.Framer) error { return nil })
	client := newPlainClient(t, silent, second.server(t))
	channel := client.Channel("/", "stock")
	connection, err := client.clusters["/"].processes[0].pool.connection(0)
	must(t, err)
	must(t, connection.check(limited(t)))
	// On a busy machine, the deadline can pass before the call has a stream.
	var stream grpc.ClientStream
	for timeout := 50 * time.Millisecond; stream == nil && timeout < time.Minute; timeout *= 2 {
		ctx, cancel := context.WithTimeout(limited(t), timeout)
		defer cancel()
		stream, _ = channel.NewStream(ctx, &grpc.StreamDesc{}, "/shop.Stock/Get")
	}
	message := wrapperspb.String("")
	if err := stream.RecvMsg(message); status.Code(err) != codes.DeadlineExceeded {
		t.Fatalf("the first call gives %v", err)
	}
	must(t, channel.Invoke(limited(t), "/shop.Stock/Get", message, wrapperspb.String("")))
	if count := second.callCount.Load(); count != 1 {
		t.Errorf("the second process got %d calls", count)
	}
}

func TestReplayIsWholeAndBounded(t *testing.T) {
	for _, expected := range []struct {
		count, size int
		code        codes.Code
	}{
		{0, 0, codes.OK}, {60, 64 << 10, codes.OK}, {1, 6 << 20, codes.OK},
		{70, 64 << 10, codes.Unavailable}, {replayByteCountMax/messageOverhead + 2, 0, codes.Unavailable},
	} {
		second := &joiner{}
		channel := newPlainClient(t, (&joiner{err: notExposed}).server(t), second.server(t)).Channel("/", "stock")
		stream, err := channel.NewStream(
			limited(t), &grpc.StreamDesc{ClientStreams: true}, "/shop.Stock/Add", grpc.MaxCallRecvMsgSize(receiveByteCountMax))
		must(t, err)
		var sent strings.Builder
		message := wrapperspb.String("")
		for i := 0; i < expected.count; i++ {
			message.Value = strings.Repeat(string(rune('0'+i)), expected.size)
			sent.WriteString(message.Value)
			must(t, stream.SendMsg(message))
		}
		must(t, stream.CloseSend())
		err = stream.RecvMsg(message)
		if status.Code(err) != expected.code || err == nil && message.Value != sent.String() {
			t.Errorf("%+v: the answer has %d bytes: %v", expected, len(message.Value), err)
		}
		if err != nil && (second.callCount.Load() != 0 || newError(err).MayBeDone) {
			t.Errorf("%+v: the call may have begun", expected)
		}
		<-stream.Context().Done()
	}
}

func TestChannelAppliesSizeLimits(t *testing.T) {
	channel := newPlainClient(t, (&joiner{}).server(t)).Channel("/", "stock")
	for _, option := range []grpc.CallOption{grpc.MaxCallSendMsgSize(3), grpc.MaxCallRecvMsgSize(3)} {
		err := channel.Invoke(limited(t), "/shop.Stock/Get", wrapperspb.String("bolt"), wrapperspb.String(""), option)
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("%T gives %v", option, err)
		}
	}
}
