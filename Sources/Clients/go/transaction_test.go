// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

func expectContent(t *testing.T, client *Client, path string, expected string) {
	t.Helper()
	if found, err := client.ReadFile(limited(t), path); err != nil || string(found) != expected {
		t.Errorf("%s has %q instead of %q: %v", path, found, expected, err)
	}
}

// A bank is a new directory with the files "a" and "b", which both have "1".
type bank struct {
	*testing.T
	*Client
	ctx context.Context
	top string
}

func (b bank) write(name string, content string) {
	b.Helper()
	must(b.T, b.WriteFile(b.ctx, b.top+"/"+name, []byte(content)))
}

func (b bank) expect(name string, content string) {
	b.Helper()
	expectContent(b.T, b.Client, b.top+"/"+name, content)
}

// expectRuns runs a transaction's function with the number of its run, and returns the error.
func (b bank) expectRuns(expected int, function func(tx *Transaction, run int) error) error {
	b.Helper()
	count := 0
	err := b.Transact(b.ctx, b.top, func(tx *Transaction) error { count++; return function(tx, count) })
	if count != expected {
		b.Errorf("%d runs instead of %d: %v", count, expected, err)
	}
	return err
}

func TestTransactions(t *testing.T) {
	domain := newDomain(t, 1)
	client := domain.client()
	domain.run("btrpc", "trash", "keep", "/", "1d")
	for name, test := range map[string]func(bank){
		"snapshots": testSnapshots, "steps": testSteps, "checks": testFailedChecks, "locks": testLockChecks,
		"conflicts": testConflicts, "one moment": testReadsSeeOneMoment, "bound": testRetriesAreBounded,
		"misuse": testMisuse, "permanent": testPermanentTransactions, "transfers": testConcurrentTransfers,
		"many reads": testManyReadsSeeOneMoment,
	} {
		t.Run(name, func(t *testing.T) {
			b := bank{t, client, limited(t), "/" + name}
			must(t, client.Mkdir(b.ctx, b.top))
			b.write("a", "1")
			b.write("b", "1")
			test(b)
		})
	}
}

func testSnapshots(b bank) {
	must(b.T, b.Mkdir(b.ctx, b.top+"/sub"))
	b.write("sub/c", "3")
	some, err := b.ReadFiles(b.ctx, b.top, "a", "absent", "sub/c")
	if must(b.T, err); len(some.Files) != 2 || string(some.Files["sub/c"].Data) != "3" {
		b.Errorf("read %v", some)
	}
	must(b.T, b.With(IfUnchanged(some.Files["a"].Info)).WriteFile(b.ctx, b.top+"/a", []byte("2")))
	expectReason(b.T, b.With(IfUnchanged(some.Files["a"].Info)).Remove(b.ctx, b.top+"/a"), "FILE_CHANGED")
	all, err := b.ReadAllFiles(b.ctx, b.top)
	if must(b.T, err); len(all.Files) != 2 || string(all.Files["a"].Data) != "2" {
		b.Errorf("read %v", all)
	}
	none, err := b.ReadFiles(b.ctx, b.top)
	if must(b.T, err); len(none.Files) != 0 || none.DirectoryToken != all.DirectoryToken {
		b.Errorf("read %v", none)
	}
	must(b.T, b.With(IfToken(all.Files["a"].Info.ContentToken())).Remove(b.ctx, b.top+"/a"))

	_, err = b.files().MakeSymbolicLink(b.ctx, &blocktreev1.MakeSymbolicLinkRequest{Path: b.top + "/link", Target: "b"})
	must(b.T, err)
	_, err = b.ReadFiles(b.ctx, b.top, "b", "link")
	if expectReason(b.T, err, "WRONG_TYPE"); newError(err).Path != "link" {
		b.Errorf("%v names %q", err, newError(err).Path)
	}
}

func testSteps(b bank) {
	tx := b.Begin(b.ctx, b.top)
	tx.WriteFile("secret", []byte("s")).Mode(0o600)
	tx.WriteFile("empty", nil)
	tx.Rename("a", "c")
	tx.Remove("b")
	tx.Mkdir("sub")
	tokens, err := tx.Commit()
	must(b.T, err)
	after, err := b.ReadFiles(b.ctx, b.top, "a", "b", "c", "empty", "secret", "sub")
	must(b.T, err)
	secret := after.Files["secret"].Info
	if len(after.Files) != 4 || secret.Mode() != 0o600 || secret.ContentToken() != tokens[0] || len(tokens) != 5 {
		b.Errorf("the tokens are %v, and the files %v", tokens, after.Files)
	}
	b.expect("c", "1")
}

func testFailedChecks(b bank) {
	before, err := b.ReadAllFiles(b.ctx, b.top)
	must(b.T, err)
	b.write("a", "2")
	for _, expected := range []struct {
		add                 func(*Transaction)
		reason, path, index string
	}{
		{func(tx *Transaction) { tx.RequireUnchanged("a", before.Files["a"].Info) }, "FILE_CHANGED", "a", "check=1"},
		{func(tx *Transaction) { tx.RequireToken(".", before.DirectoryToken) }, "FILE_CHANGED", ".", "check=1"},
		{func(tx *Transaction) { tx.RequireUnchanged("a", nil) }, "ALREADY_EXISTS", "a", "check=1"},
		{func(tx *Transaction) { tx.RequireExists("c") }, "NOT_FOUND", "c", "check=1"},
		{func(tx *Transaction) { tx.Remove("c") }, "NOT_FOUND", "c", "step=1"},
	} {
		err := b.expectRuns(1, func(tx *Transaction, _ int) error {
			_, err := tx.ReadFile("b")
			tx.WriteFile("b", []byte("wrong"))
			expected.add(tx)
			return err
		})
		expectReason(b.T, err, expected.reason)
		if newError(err).Path != expected.path || !strings.Contains(err.Error(), expected.index) {
			b.Errorf("%v does not name %s and %s", err, expected.path, expected.index)
		}
	}
	b.expect("b", "1")
}

func testLockChecks(b bank) {
	lock, err := b.Lock(b.ctx, b.top+"/lock", nil)
	must(b.T, err)
	write := func(content string) error {
		return b.expectRuns(1, func(tx *Transaction, _ int) error {
			tx.RequireLock(lock)
			tx.WriteFile("a", []byte(content))
			return nil
		})
	}
	must(b.T, write("held"))
	must(b.T, lock.Unlock())
	next, err := b.TryLock(b.ctx, b.top+"/lock", nil)
	must(b.T, err)
	expectReason(b.T, write("deposed"), "FENCED")
	b.expect("a", "held")
	must(b.T, next.Unlock())
}

func testConflicts(b bank) {
	for name, read := range map[string]func(*Transaction) error{
		"a":      func(tx *Transaction) error { _, err := tx.ReadFile("a"); return err },
		"absent": func(tx *Transaction) error { _, err := tx.ReadFiles("absent"); return err },
		"added":  func(tx *Transaction) error { _, err := tx.ReadAllFiles(); return err },
		// An append leaves the directory's token.
		"b": func(tx *Transaction) error { _, err := tx.ReadAllFiles(); return err },
	} {
		must(b.T, b.expectRuns(2, func(tx *Transaction, run int) error {
			err := read(tx)
			if run == 1 {
				must(b.T, b.Append(b.ctx, b.top+"/"+name, []byte("!")))
			}
			tx.WriteFile("run", []byte(strconv.Itoa(run)))
			return err
		}))
		b.expect("run", "2")
	}
}

func testReadsSeeOneMoment(b bank) {
	for i, readB := range []func(*Transaction) (*Snapshot, error){
		func(tx *Transaction) (*Snapshot, error) { return tx.ReadFiles("b") }, (*Transaction).ReadAllFiles,
	} {
		// The function only reads, and ignores the conflict.
		must(b.T, b.expectRuns(2, func(tx *Transaction, run int) error {
			a, _ := tx.ReadFile("a")
			if run == 1 {
				b.write("a", fmt.Sprint("new", i))
				b.write("b", fmt.Sprint("new", i))
			}
			if later, err := readB(tx); err == nil && string(later.Files["b"].Data) != string(a) {
				b.Errorf("the function sees %q and %q", a, later.Files["b"].Data)
			}
			return nil
		}))
	}

	// An outdated read leads to a request that the node refuses for another reason.
	for _, use := range []func(*Transaction, string) error{
		func(tx *Transaction, path string) error { _, err := tx.ReadFiles(path); return err },
		func(tx *Transaction, path string) error { tx.WriteFile(path, nil); return nil },
	} {
		b.write("pointer", "../outside")
		must(b.T, b.expectRuns(2, func(tx *Transaction, run int) error {
			path, _ := tx.ReadFile("pointer")
			if run == 1 {
				b.write("pointer", "a")
			}
			return use(tx, string(path))
		}))
	}
}

// After a few reads, a transaction no longer fetches the earlier files if it can prove that the moment is the same.
func testManyReadsSeeOneMoment(b bank) {
	must(b.T, b.Mkdir(b.ctx, b.top+"/sub"))
	extend := func(name string, content string) { must(b.T, b.Append(b.ctx, b.top+"/"+name, []byte(content))) }
	for _, later := range []struct {
		name   string
		change func(string, string)
	}{{"b", b.write}, {"b", extend}, {"sub/b", b.write}} {
		b.write("a", "1")
		b.write(later.name, "1")
		tx := b.Begin(b.ctx, b.top)
		_, err := tx.ReadFiles("a", "w", "x", "y", "z")
		must(b.T, err)
		extend("a", "2")
		later.change(later.name, "2")
		_, err = tx.ReadFile(later.name)
		expectReason(b.T, err, "FILE_CHANGED")
	}

	// The limit does not depend on whether the files are fetched again.
	tx := b.Begin(b.ctx, b.top)
	for _, name := range []string{"a", "b", "c"} {
		b.write(name, strings.Repeat("x", 800_000))
	}
	_, err := tx.ReadFiles("a", "b", "x", "y", "z")
	must(b.T, err)
	_, err = tx.ReadFile("c")
	expectReason(b.T, err, "TOO_LARGE")
}

// A countingProcess has a file with each name, and counts the calls of ReadFiles and their paths.
type countingProcess struct {
	scriptedProcess
	isBusy               bool
	callCount, pathCount atomic.Int64
}

func (p *countingProcess) ReadFiles(
	_ context.Context, request *blocktreev1.ReadFilesRequest,
) (*blocktreev1.ReadFilesResponse, error) {
	answer := &blocktreev1.ReadFilesResponse{DirectoryToken: "same"}
	if count := p.callCount.Add(1); p.isBusy {
		answer.DirectoryToken = fmt.Sprint(count)
	}
	for _, path := range request.Paths {
		p.pathCount.Add(1)
		info := &blocktreev1.FileInfo{Version: 1, ContentToken: path}
		answer.Files = append(answer.Files, &blocktreev1.FileContent{Info: info, Data: []byte(path)})
	}
	return answer, nil
}

func TestReadsInTurnFetchFilesOnce(t *testing.T) {
	for isBusy, expected := range map[bool][2]int64{false: {32, 1 + 2 + 3 + 4 + 28}, true: {33, 32*33/2 + 1}} {
		process := &countingProcess{isBusy: isBusy}
		tx := newScriptedClient(t, process).Begin(limited(t), "/")
		for i := 0; i < 32; i++ {
			if data, err := tx.ReadFile(strconv.Itoa(i)); err != nil || string(data) != strconv.Itoa(i) {
				t.Fatalf("file %d has %q: %v", i, data, err)
			}
		}
		if found := [2]int64{process.callCount.Load(), process.pathCount.Load()}; found != expected {
			t.Errorf("the calls and paths are %v instead of %v", found, expected)
		}
	}
}

func testRetriesAreBounded(b bank) {
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	count := 0
	err := b.Transact(ctx, b.top, func(tx *Transaction) error {
		_, _ = tx.ReadFile("a")
		b.write("a", "other")
		_, err := tx.ReadFile("b")
		if count++; count == 3 {
			cancel()
		}
		return err
	})
	if expectReason(b.T, err, "FILE_CHANGED"); count != 3 || !errors.Is(err, context.Canceled) {
		b.Errorf("%d runs end with %v", count, err)
	}
}

func testMisuse(b bank) {
	for _, misuse := range []func(*Transaction){
		func(tx *Transaction) { _, _ = tx.ReadFile("./a") },
		func(tx *Transaction) { _, _ = tx.ReadAllFiles() },
		func(tx *Transaction) { tx.RequireToken("b", "") },
		func(tx *Transaction) { tx.RequireLock(&Lock{path: b.top + "-other/lock"}) },
		func(tx *Transaction) { tx.Remove("a") },
	} {
		expectReason(b.T, b.expectRuns(1, func(tx *Transaction, _ int) error {
			tx.WriteFile("a", []byte("wrong"))
			misuse(tx)
			return nil
		}), "INVALID_REQUEST")
	}
	err := b.expectRuns(1, func(tx *Transaction, _ int) error {
		tx.WriteFile("a", []byte("wrong"))
		_, err := tx.ReadFile("absent")
		return err
	})
	if b.expect("a", "1"); !errors.Is(err, fs.ErrNotExist) {
		b.Errorf("the function's error becomes %v", err)
	}

	tx := b.Begin(b.ctx, b.top)
	tx.Remove("a")
	for i := 0; i < 2; i++ {
		_, err = tx.Commit()
		must(b.T, err)
	}
	tx.Remove("b")
	_, err = tx.Commit()
	expectReason(b.T, err, "INVALID_REQUEST")
}

func testPermanentTransactions(b bank) {
	must(b.T, b.Transact(b.ctx, b.top, func(tx *Transaction) error { tx.Remove("a"); return nil }))
	must(b.T, b.With(Permanent()).Transact(b.ctx, b.top, func(tx *Transaction) error { tx.Remove("b"); return nil }))
	items, err := b.ListTrash(b.ctx, b.top)
	if must(b.T, err); len(items) != 1 || items[0].OriginalPath != b.top+"/a" {
		b.Errorf("the trash has %v", items)
	}
}

func testConcurrentTransfers(b bank) {
	const workerCount, transferCount = 4, 5
	transfer := func(tx *Transaction) error {
		snapshot, err := tx.ReadFiles("a", "b")
		if err != nil {
			return err
		}
		for name, change := range map[string]int{"a": -1, "b": 1} {
			balance, _ := strconv.Atoi(string(snapshot.Files[name].Data))
			tx.WriteFile(name, []byte(strconv.Itoa(balance+change)))
		}
		return nil
	}
	results := make(chan error, workerCount*transferCount)
	for i := 0; i < workerCount; i++ {
		go func() {
			for j := 0; j < transferCount; j++ {
				results <- b.With(Permanent()).Transact(b.ctx, b.top, transfer)
			}
		}()
	}
	for i := 0; i < cap(results); i++ {
		must(b.T, <-results)
	}
	b.expect("a", strconv.Itoa(1-cap(results)))
	b.expect("b", strconv.Itoa(1+cap(results)))
}

// A transactingProcess has no files, and answers each transaction with its next error.
type transactingProcess struct {
	blocktreev1.UnimplementedFilesystemServiceServer

	sync.Mutex
	failures []error
	requests []*blocktreev1.TransactRequest
}

func (p *transactingProcess) OpenSession(
	context.Context, *blocktreev1.FilesystemServiceOpenSessionRequest,
) (*blocktreev1.FilesystemServiceOpenSessionResponse, error) {
	return &blocktreev1.FilesystemServiceOpenSessionResponse{Session: []byte("session")}, nil
}

func (p *transactingProcess) ReadFiles(
	context.Context, *blocktreev1.ReadFilesRequest,
) (*blocktreev1.ReadFilesResponse, error) {
	return &blocktreev1.ReadFilesResponse{Files: []*blocktreev1.FileContent{{}}}, nil
}

func (p *transactingProcess) CancelOperation(
	context.Context, *blocktreev1.CancelOperationRequest,
) (*blocktreev1.CancelOperationResponse, error) {
	return nil, &Error{Code: codes.FailedPrecondition, Reason: reasonSessionUnknown}
}

func (p *transactingProcess) Transact(
	_ context.Context, request *blocktreev1.TransactRequest,
) (*blocktreev1.TransactResponse, error) {
	p.Lock()
	defer p.Unlock()
	p.requests = append(p.requests, request)
	return nil, p.failures[len(p.requests)-1]
}

func TestTransactionCannotDependOnHiddenNames(t *testing.T) {
	_, err := newScriptedClient(t, &transactingProcess{}).Begin(limited(t), "/").ReadAllFiles()
	expectReason(t, err, "PERMISSION_DENIED")
}

func TestTransactionThatMayBeDoneIsNotRunAgain(t *testing.T) {
	conflict := &Error{Code: codes.AlreadyExists, Reason: reasonAlreadyExists, Metadata: map[string]string{"check": "0"}}
	process := &transactingProcess{failures: []error{conflict, &Error{Code: codes.Unavailable}, conflict}}
	b := bank{t, newScriptedClient(t, process), limited(t), "/bank"}
	err := b.expectRuns(2, func(tx *Transaction, _ int) error {
		_, err := tx.ReadFiles("a")
		tx.WriteFile("a", nil)
		return err
	})
	if !newError(err).MayBeDone {
		t.Errorf("%v is certain", err)
	}
	process.Lock()
	defer process.Unlock()
	if sent := process.requests; len(sent) != 3 || proto.Equal(sent[0].Operation, sent[1].Operation) ||
		!proto.Equal(sent[1], sent[2]) {
		t.Errorf("the requests are %v", sent)
	}
}
