// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/fstest"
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
	must(t, client.WriteFile(ctx, "/tree/a/letter", []byte("Other.")))
	_, err = file.ReadAt(make([]byte, 1), 1)
	expectReason(t, err, "CONFLICT")
	file.Seek(1, io.SeekStart)
	_, err = io.ReadAll(file)
	expectReason(t, err, "CONFLICT")
}
