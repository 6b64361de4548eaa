// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"io"
	"math/rand"
	"runtime"
	"sync/atomic"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/runtime/protoimpl"
)

func randomBytes(count int) []byte {
	content := make([]byte, count)
	rand.New(rand.NewSource(1)).Read(content)
	return content
}

func allocatedBy(body func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	body()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

// An ignoredMessage takes no memory, so receiving it shows what grpc-go itself allocates.
type ignoredMessage struct{}

func (*ignoredMessage) ProtoMessage()          {}
func (*ignoredMessage) String() string         { return "" }
func (*ignoredMessage) Reset()                 {}
func (*ignoredMessage) Unmarshal([]byte) error { return nil }

// Before release 1.66, grpc-go allocates a buffer for each received message, before any code of the package runs. The
// test measures that part, and limits all others. The node is a real one, so its memory does not count.
func TestReadFileAllocatesItsResultOnce(t *testing.T) {
	const size = 128 << 20
	client, ctx, start := newDomain(t, 1).client(), limited(t), randomBytes(1<<20)
	write, err := client.files().Write(ctx)
	must(t, err)
	header := &blocktreev1.WriteHeader{Path: "/file"}
	must(t, write.Send(&blocktreev1.WriteRequest{Header: header, Data: start, Zeros: uint64(size - len(start))}))
	_, err = write.CloseAndRecv()
	must(t, err)

	byGRPC := allocatedBy(func() {
		stream, err := client.files().Read(ctx, &blocktreev1.ReadRequest{Path: "/file"})
		for err == nil {
			err = stream.RecvMsg(&ignoredMessage{})
		}
		if err != io.EOF {
			t.Fatal(err)
		}
	})
	var content []byte
	total := allocatedBy(func() { content, err = client.ReadFile(ctx, "/file") })
	if must(t, err); len(content) != size || !bytes.HasPrefix(content, start) {
		t.Errorf("the content is wrong, with %d bytes", len(content))
	}
	t.Logf("ReadFile allocates %.2f times the size, and grpc-go alone %.2f times", total/size, byGRPC/size)
	if total-byGRPC > 1.2*size {
		t.Error("the package allocates more than 1.2 times the size")
	}
}

// Debian's grpc-go calls the methods of a chunk itself. Later releases wrap it as this test does.
func TestChunkParsesThroughProtobuf(t *testing.T) {
	var parsed chunk
	for _, sent := range []*blocktreev1.ReadResponse{
		{Info: &blocktreev1.FileInfo{Size: 6}, Data: []byte("abcd")}, {Data: []byte("ef")}, {},
	} {
		message, err := proto.Marshal(sent)
		must(t, err)
		must(t, proto.Unmarshal(message, protoimpl.X.ProtoMessageV2Of(&parsed)))
		copy(message, make([]byte, len(message)))
		if !proto.Equal(sent, &blocktreev1.ReadResponse{Info: parsed.info, Data: parsed.data}) || cap(parsed.data) < 4 {
			t.Errorf("%v is parsed as %v and %q, or into new memory", sent, parsed.info, parsed.data)
		}
	}
	if parsed.Unmarshal([]byte("\x12\x05abc")) == nil {
		t.Error("a truncated message passes")
	}
}

func TestAnnouncedSizeIsNotTrusted(t *testing.T) {
	huge := &contentBuffer{size: 1 << 50}
	if huge.Write([]byte("a")); cap(huge.data) > trustedSizeMax {
		t.Errorf("one byte takes %d", cap(huge.data))
	}
	// The next step reaches the size, and keeps the content.
	large, first := &contentBuffer{size: trustedSizeMax + 8}, make([]byte, trustedSizeMax/8+1)
	first[0] = 'a'
	large.Write(first[:1])
	large.Write(first[1:])
	if cap(large.data) != len(first) {
		t.Errorf("the first step takes %d bytes", cap(large.data))
	}
	if large.Write([]byte("b")); cap(large.data) != int(large.size) || !bytes.Equal(large.data, append(first, 'b')) {
		t.Errorf("the second step takes %d bytes, or loses content", cap(large.data))
	}
}

// A servingProcess has one file, and counts the requests for it, and the bytes that they ask for.
type servingProcess struct {
	scriptedProcess
	content atomic.Pointer[[]byte]
	// If this is set, the next transfer ends with it after one chunk. io.EOF stands for success.
	failure                 atomic.Pointer[error]
	requestCount, byteCount atomic.Int64
}

func (p *servingProcess) Read(request *blocktreev1.ReadRequest, stream blocktreev1.FilesystemService_ReadServer) error {
	content, failure := *p.content.Load(), p.failure.Swap(nil)
	rest := bytes.NewBuffer(content[request.Offset:])
	if request.Length > 0 && int(request.Length) < rest.Len() {
		rest.Truncate(int(request.Length))
	}
	p.requestCount.Add(1)
	p.byteCount.Add(int64(rest.Len()))
	info := &blocktreev1.FileInfo{Size: uint64(len(content)), ContentToken: string(rune('a' + content[0]%2))}
	for ; info != nil || rest.Len() > 0; info = nil {
		if err := stream.Send(&blocktreev1.ReadResponse{Info: info, Data: rest.Next(128 << 10)}); err != nil {
			return err
		} else if failure != nil && *failure == io.EOF {
			return nil
		} else if failure != nil {
			return *failure
		}
	}
	return nil
}

// openServed opens a file of random bytes. The counts begin after that.
func openServed(t *testing.T, size int) (*File, *servingProcess, []byte) {
	process, content := &servingProcess{}, randomBytes(size)
	process.content.Store(&content)
	file, err := newScriptedClient(t, process).Open(limited(t), "/file")
	must(t, err)
	t.Cleanup(func() { file.Close() })
	process.requestCount.Store(0)
	process.byteCount.Store(0)
	return file, process, content
}

// expectRun seeks, and reads a range with a buffer of a given size.
func expectRun(t *testing.T, file *File, content []byte, offset int, length int, step int) {
	t.Helper()
	_, err := file.Seek(int64(offset), io.SeekStart)
	must(t, err)
	buffer := make([]byte, step)
	for end := offset + length; offset < end; offset += step {
		_, err := io.ReadFull(file, buffer)
		if must(t, err); !bytes.Equal(buffer, content[offset:offset+step]) {
			t.Fatalf("the bytes at %d are wrong", offset)
		}
	}
}

func TestSeekFetchesLittleMoreThanReadAt(t *testing.T) {
	file, process, content := openServed(t, 16<<20)
	for _, run := range []struct{ length, step int }{{1, 1}, {512, 512}, {900, 3}, {4096, 512}, {300_000, 100_000}} {
		for i := 1; i <= 10; i++ {
			offset, buffer := len(content)-i*1_000_003, make([]byte, run.length)
			_, err := file.ReadAt(buffer, int64(offset))
			if must(t, err); !bytes.HasPrefix(content[offset:], buffer) {
				t.Fatalf("ReadAt gives wrong bytes at %d", offset)
			}
			byReadAt := process.byteCount.Swap(0)
			expectRun(t, file, content, offset, run.length, run.step)
			if bySeek := process.byteCount.Swap(0); byReadAt != int64(run.length) || bySeek > 2*byReadAt {
				t.Fatalf("%+v: ReadAt fetches %d bytes, and Seek and Read %d", run, byReadAt, bySeek)
			}
		}
	}
}

func TestSequentialReadsNeedFewRequests(t *testing.T) {
	file, process, content := openServed(t, 4*runByteCountMax+1<<20)
	expectRequests := func(work string, count int64) {
		t.Helper()
		if found := process.requestCount.Swap(0); found != count {
			t.Errorf("%s makes %d requests instead of %d", work, found, count)
		}
	}
	expectRun(t, file, content, 0, len(content), 32<<10)
	expectRequests("reading after Open", 0)
	// Ten ranges double the run from 32 KiB until it passes the limit.
	expectRun(t, file, content, 0, len(content), 32<<10)
	expectRequests("reading after Seek", 11)
	file.Seek(5, io.SeekStart)
	var rest bytes.Buffer
	count, err := io.Copy(&rest, file)
	if must(t, err); count != int64(rest.Len()) || !bytes.Equal(rest.Bytes(), content[5:]) {
		t.Errorf("io.Copy gives wrong bytes, and counts %d", count)
	}
	expectRequests("io.Copy after Seek", 1)
}

func TestRangesNeverMixVersions(t *testing.T) {
	file, process, content := openServed(t, 1<<20)
	expectRun(t, file, content, 500_000, 100, 100)
	other := bytes.Repeat([]byte{content[0] + 1}, len(content))
	process.content.Store(&other)
	// The refused chunk must not serve the next read either, nor one just before it.
	for _, offset := range []int64{500_100, 500_100, 500_099} {
		file.Seek(offset, io.SeekStart)
		count, err := file.Read(make([]byte, 1))
		if expectReason(t, err, "CONFLICT"); count != 0 {
			t.Errorf("a byte is read at %d", offset)
		}
	}
}

func TestInterruptedRanges(t *testing.T) {
	file, process, content := openServed(t, 1<<20)
	var outage error = &Error{Code: codes.Unavailable, Reason: "SHUTTING_DOWN"}
	process.failure.Store(&outage)
	expectRun(t, file, content, 500_000, 200_000, 200_000)
	if count := process.byteCount.Load(); count != 2*200_000-128<<10 {
		t.Errorf("the range and its rest have %d bytes", count)
	}
	process.failure.Store(&io.EOF)
	_, err := file.ReadAt(make([]byte, 200_000), 0)
	expectReason(t, err, "MALFORMED_ANSWER")
}
