// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

func TestFS(t *testing.T) {
	client, ctx := newDomain(t, 1).client(), limited(t)
	must(t, client.MkdirAll(ctx, "/tree/a/b"))
	must(t, client.WriteFile(ctx, "/tree/a/letter", []byte("Hello.")))
	must(t, client.WriteFile(ctx, "/tree/empty", nil))
	tree := client.FS(ctx, "/tree")
	must(t, fstest.TestFS(tree, "a/letter", "a/b", "empty"))
	if _, err := fs.Stat(tree, "missing"); !os.IsNotExist(err) {
		t.Errorf("a missing file gives %v", err)
	}
	for path, expected := range map[string]string{"/a/letter": "ell", "/a/": `"b/"`, "/missing": "404", "/empty/a": "404"} {
		request, answer := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
		request.Header.Set("Range", "bytes=1-3")
		http.FileServer(http.FS(tree)).ServeHTTP(answer, request)
		if body := answer.Body.String(); !strings.Contains(body, expected) || strings.Contains(body, "Hello") {
			t.Errorf("%s is served as %q", path, body)
		}
	}

	file, err := client.Open(ctx, "/tree/a/letter")
	must(t, err)
	defer file.Close()
	_, err = file.Read(make([]byte, 3))
	must(t, err)
	must(t, client.WriteFile(ctx, "/tree/a/letter", []byte("Other.")))
	_, err = file.ReadAt(make([]byte, 1), 1)
	expectReason(t, err, "CONFLICT")
	file.Seek(1, io.SeekStart)
	if rest, err := io.ReadAll(file); err != nil || string(rest) != "ello." {
		t.Errorf("a seek within the received piece gives %q, %v", rest, err)
	}
	file.Seek(100, io.SeekStart)
	io.ReadAll(file)
	file.Seek(1, io.SeekStart)
	_, err = io.ReadAll(file)
	expectReason(t, err, "CONFLICT")
}

func TestFSStaysInItsDirectory(t *testing.T) {
	client, ctx := newDomain(t, 1).client(), limited(t)
	must(t, client.MkdirAll(ctx, "/public/a"))
	must(t, client.MkdirAll(ctx, "/public-not"))
	must(t, client.WriteFile(ctx, "/public/a/f", []byte("public")))
	must(t, client.WriteFile(ctx, "/public-not/f", []byte("secret")))
	link := func(path, target string) {
		_, err := client.files().MakeSymbolicLink(ctx, &blocktreev1.MakeSymbolicLinkRequest{Path: path, Target: target})
		must(t, err)
	}
	for name, target := range map[string]string{
		"relative": "a/../a", "absolute": "/public/a", "a/g": "../relative/f", "loop": "loop",
		"up": "../public-not", "out": "/public-not", "around": "/public/../public-not", "a/h": "/public-not/f",
	} {
		link("/public/"+name, target)
	}
	link("/current", "public")
	tree := client.FS(ctx, "/public/")
	for _, name := range []string{"relative/f", "absolute/f", "a/g"} {
		if data, err := fs.ReadFile(tree, name); err != nil || string(data) != "public" {
			t.Errorf("%s gives %q, %v", name, data, err)
		}
	}
	if data, err := fs.ReadFile(client.FS(ctx, "/current"), "a/g"); err != nil || string(data) != "public" {
		t.Errorf("a directory that is a link gives %q, %v", data, err)
	}
	for _, name := range []string{"up", "up/f", "out/f", "out/missing", "around/f", "a/h"} {
		_, opening := tree.Open(name)
		_, reading := fs.ReadFile(tree, name)
		_, listing := fs.ReadDir(tree, name)
		_, describing := fs.Stat(tree, name)
		for _, err := range []error{opening, reading, listing, describing} {
			if !errors.Is(err, fs.ErrPermission) {
				t.Errorf("%s gives %v", name, err)
			}
		}
	}
	_, err := tree.Open("loop")
	expectReason(t, err, "LOOP")
	if found, err := fs.Glob(tree, "*/f"); err != nil || strings.Join(found, " ") != "a/f absolute/f relative/f" {
		t.Errorf("a search gives %v, %v", found, err)
	}
	confined := tree.(*treeFS)
	if target, err := confined.ReadLink("out"); err != nil || target != "/public-not" {
		t.Errorf("the link itself gives %q, %v", target, err)
	}

	// A writer swaps the directory for a link after it was checked.
	directory, err := confined.resolve(ctx, "a", true)
	must(t, err)
	file, err := confined.resolve(ctx, "a/f", true)
	must(t, err)
	must(t, client.Rename(ctx, "/public/a", "/public/b"))
	link("/public/a", "/public-not")
	if _, err := confined.openFile(file, shortCall); err != errReplaced {
		t.Errorf("opening through the new link gives %v", err)
	}
	found, _, err := confined.lookUp(ctx, directory, "f", true)
	if err != nil || found.info.ContentToken != file.info.ContentToken {
		t.Errorf("a lookup gives %v, %v", found.info, err)
	}
	if entries, err := sortedEntries(confined.list(directory)); err != nil || len(entries) != 3 {
		t.Errorf("a listing gives %v, %v", entries, err)
	}
}

func TestFSAcrossClusters(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	must(t, client.MkdirAll(ctx, "/top/site/older"))
	must(t, client.WriteFile(ctx, "/top/site/older/file", []byte("older")))
	domain.add("/top/site/nas1")
	eventually(t, "the site has a cluster of its own", func() bool {
		info, err := client.Stat(ctx, "/top/site")
		return err == nil && info.Sys().(*blocktreev1.FileInfo).ServedByGeneration != 0
	})
	must(t, client.MkdirAll(ctx, "/top/site/newer"))
	must(t, client.WriteFile(ctx, "/top/site/newer/file", []byte("newer")))
	// The second client does not know the site yet.
	for _, reader := range []*Client{client, domain.client()} {
		tree := reader.FS(ctx, "/top")
		if found, err := fs.Glob(tree, "site/*er/*"); err != nil || len(found) != 2 {
			t.Errorf("a search gives %v, %v", found, err)
		}
		for _, name := range []string{"older", "newer"} {
			if data, err := fs.ReadFile(tree, "site/"+name+"/file"); err != nil || string(data) != name {
				t.Errorf("%s gives %q, %v", name, data, err)
			}
		}
	}
}

// A damagedProcess lists "/" without descriptions, and can read nothing else.
type damagedProcess struct{ scriptedProcess }

func (*damagedProcess) List(_ context.Context, request *blocktreev1.ListRequest) (*blocktreev1.ListResponse, error) {
	if request.Path != "/" {
		return nil, &Error{Code: codes.DataLoss, Reason: "DATA_LOSS"}
	}
	entries := []*blocktreev1.DirectoryEntry{{Name: "damaged", IsDamaged: true}, {Name: "private", IsWithheld: true}}
	return &blocktreev1.ListResponse{Entries: entries}, nil
}

func (*damagedProcess) Stat(context.Context, *blocktreev1.StatRequest) (*blocktreev1.StatResponse, error) {
	return nil, &Error{Code: codes.DataLoss, Reason: "DATA_LOSS"}
}

func TestUnknownIsNotAbsent(t *testing.T) {
	tree := newScriptedClient(t, &damagedProcess{}).FS(limited(t), "/")
	entries, err := fs.ReadDir(tree, ".")
	must(t, err)
	_, err = entries[0].Info()
	expectReason(t, err, "DATA_LOSS")
	if _, err = entries[1].Info(); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a withheld description gives %v", err)
	}
	for _, pattern := range []string{"*/*", "damaged"} {
		_, err = fs.Glob(tree, pattern)
		expectReason(t, err, "DATA_LOSS")
	}
}

type staleProcess struct{ scriptedProcess }

func (*staleProcess) List(context.Context, *blocktreev1.ListRequest) (*blocktreev1.ListResponse, error) {
	return &blocktreev1.ListResponse{Entries: []*blocktreev1.DirectoryEntry{{Name: "old"}}, IsStale: true}, nil
}

func TestStaleListingFailsSearches(t *testing.T) {
	client, ctx := newScriptedClient(t, &staleProcess{}), limited(t)
	if listing := client.List(ctx, "/"); !listing.Next() || !listing.IsStale() {
		t.Error("the listing is empty, or passes as current")
	}
	_, err := client.ReadDir(ctx, "/")
	must(t, err)
	_, err = fs.ReadDir(client.FS(ctx, "/"), ".")
	expectReason(t, err, "PARENT_UNREACHABLE")
}

func TestContentTokens(t *testing.T) {
	client, ctx := newDomain(t, 1).client(), limited(t)
	former, err := client.Upload(ctx, "/file", strings.NewReader("1"))
	must(t, err)
	must(t, client.With(IfToken(former.ContentToken())).WriteFile(ctx, "/file", []byte("2")))
	file, err := client.Open(ctx, "/file")
	must(t, err)
	defer file.Close()
	token := file.info.ContentToken()
	// After a restore, a description can have the present id and version, and stand for other content.
	file.info.message.ContentToken = former.ContentToken()
	_, err = file.ReadAt(make([]byte, 1), 0)
	expectReason(t, err, "CONFLICT")
	for _, stale := range []Option{IfUnchanged(file.info), IfToken(former.ContentToken())} {
		expectReason(t, client.With(stale).WriteFile(ctx, "/file", nil), "FILE_CHANGED")
		expectReason(t, client.With(stale).Remove(ctx, "/file"), "FILE_CHANGED")
	}
	expectReason(t, client.With(IfToken("")).WriteFile(ctx, "/file", nil), "INVALID_REQUEST")
	must(t, client.With(IfToken(token)).Remove(ctx, "/file"))
}
