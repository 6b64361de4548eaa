// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"example.org/blocktree/blocktreev1"
)

func TestAnnouncedLength(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	file.WriteString("12345")
	for _, source := range []io.ReadSeeker{file, strings.NewReader("12345"), io.NewSectionReader(file, 0, 5)} {
		source.Seek(2, io.SeekStart)
		if count := newRepeatedSource(source).byteCount; count == nil || *count != 3 {
			t.Errorf("%T does not announce its remaining 3 bytes", source)
		}
	}
	if newRepeatedSource(bufio.NewReader(file)).byteCount != nil {
		t.Error("a stream announces a length")
	}
}

func TestRepeatedSources(t *testing.T) {
	content := make([]byte, 3*keptByteCount)
	rand.New(rand.NewSource(1)).Read(content)
	type wrapper struct {
		io.Reader
		io.Seeker
	}
	for _, cut := range []int{0, 1, keptByteCount, keptByteCount + 1, len(content) + 1} {
		for name, reader := range map[string]io.Reader{
			"file":       io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))),
			"stream":     iotest.DataErrReader(bytes.NewReader(content)),
			"false Seek": wrapper{bytes.NewReader(content), strings.NewReader("")},
		} {
			window := &sendWindow{source: newRepeatedSource(reader)}
			sendUnconfirmed(window, cut)
			window.mustVerify = true
			found, err := sendUnconfirmed(window, math.MaxInt)
			if (err == nil) != (name == "file" || cut <= keptByteCount) || err == nil && !bytes.Equal(found, content) {
				t.Errorf("%s after %d bytes: %d bytes, %v", name, cut, len(found), err)
			}
		}
	}
	growing := bytes.NewBufferString("first")
	window := &sendWindow{source: newRepeatedSource(growing)}
	sendUnconfirmed(window, math.MaxInt)
	growing.WriteString(" and more")
	if found, _ := sendUnconfirmed(window, math.MaxInt); string(found) != "first" {
		t.Errorf("the retry of a complete upload sends %q", found)
	}
}

// sendUnconfirmed takes bytes from a window as a call of Write does that breaks at cut.
func sendUnconfirmed(window *sendWindow, cut int) (sent []byte, err error) {
	call := &uploadCall{}
	call.progress.Store(&uploadProgress{})
	for isLast := false; !isLast && err == nil && len(sent) < cut; {
		var data []byte
		data, isLast, err = window.part(context.Background(), uint64(len(sent)))
		sent = append(sent, data...)
		window.release(call.neededFrom(uint64(len(sent))))
	}
	return sent, err
}

// An explicitProcess accepts only uploads that end explicitly, and answers with their stated length.
type explicitProcess struct{ scriptedProcess }

func (*explicitProcess) Write(stream blocktreev1.FilesystemService_WriteServer) error {
	message, err := stream.Recv()
	if !message.GetHeader().GetEndsExplicitly() {
		return newInvalidError("ends_explicitly")
	}
	for err == nil && message.TotalByteCount == nil {
		message, err = stream.Recv()
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(&blocktreev1.WriteResponse{Info: &blocktreev1.FileInfo{Size: *message.TotalByteCount}})
}

// Upload serves the sources of unknown length, which all fail.
func (*explicitProcess) Upload(stream blocktreev1.FilesystemService_UploadServer) error {
	for {
		if message, err := stream.Recv(); err != nil {
			return err
		} else if message.TotalByteCount != nil {
			return stream.Send(&blocktreev1.UploadResponse{Info: &blocktreev1.FileInfo{Size: *message.TotalByteCount}})
		}
	}
}

func TestUploadEnds(t *testing.T) {
	client, ctx := newScriptedClient(t, &explicitProcess{}), limited(t)
	for _, size := range []int64{0, pieceByteCount, pieceByteCount + 1} {
		if info, err := client.Upload(ctx, "/file", bytes.NewReader(make([]byte, size))); err != nil || info.Size() != size {
			t.Errorf("%d bytes: %v, %v", size, info, err)
		}
		// The error arrives together with the last bytes.
		broken := io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(io.ErrUnexpectedEOF))
		if _, err := client.Upload(ctx, "/file", iotest.DataErrReader(broken)); err != io.ErrUnexpectedEOF {
			t.Errorf("a source that breaks after %d bytes gives %v", size, err)
		}
	}
	writing, cancel := context.WithCancel(ctx)
	writer := client.Create(writing, "/file")
	writer.Write([]byte("half"))
	cancel()
	if err := <-writer.(*fileWriter).done; !errors.Is(err, context.Canceled) || newError(err).MayBeDone {
		t.Errorf("a cancelled file that is never closed gives %v", err)
	}
}
