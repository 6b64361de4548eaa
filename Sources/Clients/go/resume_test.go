// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"io"
	"math/rand"
	"strconv"
	"strings"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// A resumingProcess fails each Upload as its script says. A token is the stored length.
type resumingProcess struct {
	scriptedProcess
	script  []string
	source  []byte
	content []byte
}

func (p *resumingProcess) Upload(stream blocktreev1.FilesystemService_UploadServer) error {
	message, err := stream.Recv()
	p.mutex.Lock()
	defer p.mutex.Unlock()
	step := "finish"
	if len(p.script) > 0 {
		step, p.script = p.script[0], p.script[1:]
	}
	start, _ := strconv.Atoi(string(message.GetResumeToken()))
	switch step {
	case "gone":
		return &Error{Code: codes.FailedPrecondition, Reason: reasonUploadGone}
	case "done":
		return stream.Send(&blocktreev1.UploadResponse{Info: &blocktreev1.FileInfo{Size: uint64(len(p.content))}})
	case "change":
		p.source[0]++
	}
	if start > 0 {
		if len(message.Data) > 0 {
			p.calls = append(p.calls, "early data")
		}
		stream.Send(&blocktreev1.UploadResponse{})
	}
	for p.content = p.content[:start]; err == nil; message, err = stream.Recv() {
		p.content = append(p.content, message.Data...)
		if stored := start + 300_000; step != "finish" && step != "lose" && len(p.content) >= stored {
			stream.Send(&blocktreev1.UploadResponse{ResumeToken: []byte(strconv.Itoa(stored)), StoredByteCount: uint64(stored)})
			return &Error{Code: codes.Unavailable, Reason: "SHUTTING_DOWN"}
		} else if message.TotalByteCount != nil {
			p.calls = append(p.calls, "from "+strconv.Itoa(start))
			if step == "lose" {
				// The source changes, too. The retry must repeat the stored content to get its result.
				p.source[len(p.source)-1]++
				stream.Send(&blocktreev1.UploadResponse{ResumeToken: []byte("300000"), StoredByteCount: 300_000})
				return &Error{Code: codes.Unavailable, Reason: "SHUTTING_DOWN"}
			}
			return stream.Send(&blocktreev1.UploadResponse{Info: &blocktreev1.FileInfo{Size: *message.TotalByteCount}})
		}
	}
	return err
}

func (p *resumingProcess) CancelUpload(
	context.Context, *blocktreev1.CancelUploadRequest,
) (*blocktreev1.CancelUploadResponse, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.calls = append(p.calls, "free")
	return &blocktreev1.CancelUploadResponse{}, nil
}

func TestResumedUploads(t *testing.T) {
	// Longer than the window, so that the first call cannot reach the end.
	content := make([]byte, windowByteCount+500_000)
	rand.New(rand.NewSource(1)).Read(content)
	for _, expected := range []struct {
		script  string
		size    int
		canSeek bool
		calls   string
	}{
		{"break break", len(content), true, "from 600000"},
		{"break break", len(content), false, "from 600000"},
		{"break gone", 2 << 20, true, "free from 0"},
		{"break break gone", 2 << 20, false, "free"},
		{"gone", 2 << 20, false, "from 0"},
		{"change break", len(content), true, "free"},
		{"lose", 2 << 20, true, "from 0 from 300000"},
		{"lose done", 2 << 20, false, "from 0"},
	} {
		original := content[:expected.size]
		process := &resumingProcess{script: strings.Fields(expected.script), source: append([]byte(nil), original...)}
		var source io.Reader = bytes.NewReader(process.source)
		if !expected.canSeek {
			source = io.MultiReader(source)
		}
		info, err := newScriptedClient(t, process).Upload(limited(t), "/file", source)
		process.mutex.Lock()
		isWhole := err == nil && info.Size() == int64(expected.size) && bytes.Equal(process.content, original)
		if calls := strings.Join(process.calls, " "); calls != expected.calls || isWhole == (calls == "free") {
			t.Errorf("%+v: the calls are %q, and the result is %v", expected, calls, err)
		}
		process.mutex.Unlock()
	}
}

// A countingStream counts the messages that it is given.
type countingStream struct {
	grpc.ClientStream
	count int
}

func (s *countingStream) SendMsg(interface{}) error { s.count++; return nil }
func (s *countingStream) CloseSend() error          { return nil }

func TestRefusedResumptionGetsOnlyTheHeader(t *testing.T) {
	stream, progress := &countingStream{}, uploadProgress{token: []byte("0")}
	call := &uploadCall{stream: stream, canResume: true, ended: make(chan struct{})}
	call.progress.Store(&progress)
	close(call.ended)
	window := sendWindow{source: newRepeatedSource(bytes.NewReader(make([]byte, smallByteCount)))}
	resumed := &upload{header: &blocktreev1.WriteHeader{}, window: window, progress: progress}
	if must(t, resumed.send(limited(t), &attempt{}, call)); stream.count != 1 {
		t.Errorf("%d messages were sent", stream.count)
	}
}

func TestUnconfirmedBytesAreLimited(t *testing.T) {
	call := &uploadCall{canResume: true, ended: make(chan struct{})}
	call.progress.Store(&uploadProgress{stored: 5})
	close(call.ended)
	if !call.awaitRoom(windowByteCount+4) || call.awaitRoom(windowByteCount+5) {
		t.Error("the window does not begin at the stored bytes")
	}
}
