// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io/fs"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

// A changeReader returns the changes of a watch one by one.
type changeReader struct {
	*Watch
	pending []*WatchEvent
}

// next returns the next change of one of these kinds. Others, such as changed times of a directory, do not matter.
func (r *changeReader) next(t *testing.T, kinds ...WatchKind) *WatchEvent {
	t.Helper()
	for {
		for len(r.pending) > 0 {
			event := r.pending[0]
			r.pending = r.pending[1:]
			for _, kind := range kinds {
				if event.Kind == kind {
					return event
				}
			}
		}
		if !r.Next() {
			t.Fatalf("the watch has ended: %v", r.Err())
		}
		r.pending = r.Events()
	}
}

func TestWatch(t *testing.T) {
	client, ctx := newDomain(t, 1).client(), limited(t)
	must(t, client.Mkdir(ctx, "/inbox"))
	watch := &changeReader{Watch: client.Watch(ctx, "/inbox", &WatchOptions{Recursive: true})}
	if !watch.Next() || len(watch.Events()) != 0 {
		t.Fatalf("the watch begins with %v, %v", watch.Events(), watch.Err())
	}
	start := watch.Position()
	must(t, client.MkdirAll(ctx, "/inbox/a/b"))
	for _, path := range []string{"/inbox/a", "/inbox/a/b"} {
		if event := watch.next(t, Created); event.Path != path ||
			event.Sys().(*blocktreev1.WatchEvent).Type != blocktreev1.FileType_FILE_TYPE_DIRECTORY {
			t.Errorf("%+v instead of %s", event, path)
		}
	}

	ending, cancel := context.WithCancel(ctx)
	later := &changeReader{Watch: client.Watch(ending, "/inbox", &WatchOptions{After: start})}
	if event := later.next(t, Created); event.Path != "/inbox/a" {
		t.Errorf("a watch continues with %+v", event)
	}
	cancel()
	for later.Next() {
	}
	if !errors.Is(later.Err(), context.Canceled) {
		t.Errorf("a cancelled watch ends with %v", later.Err())
	}

	must(t, client.Rename(ctx, "/inbox/a", "/inbox/c"))
	if event := watch.next(t, Renamed); event.Path != "/inbox/c" || event.FormerPath != "/inbox/a" {
		t.Errorf("the rename is %+v", event)
	}
	must(t, client.Remove(ctx, "/inbox/c/b"))
	must(t, client.Remove(ctx, "/inbox/c"))
	must(t, client.Remove(ctx, "/inbox"))
	for watch.Next() {
	}
	if watch.Err() != nil {
		t.Errorf("after the removal: %v", watch.Err())
	}
	if missing := client.Watch(ctx, "/inbox", nil); missing.Next() || !errors.Is(missing.Err(), fs.ErrNotExist) {
		t.Errorf("a missing directory gives %v", missing.Err())
	}
	waiting := &changeReader{Watch: client.Watch(ctx, "/inbox", &WatchOptions{MissingOK: true})}
	if !waiting.Next() {
		t.Fatalf("a watch that may wait gives %v", waiting.Err())
	}
	must(t, client.Mkdir(ctx, "/inbox"))
	if event := waiting.next(t, Created); event.Path != "/inbox" {
		t.Errorf("the new directory is %+v", event)
	}
}

func TestErrorsThatEndAWatch(t *testing.T) {
	background, close := context.WithCancel(context.Background())
	busy := &Error{Code: codes.ResourceExhausted, Reason: reasonBusy}
	moved := &Error{Code: codes.FailedPrecondition, Reason: reasonRedirected}
	for _, expected := range []struct {
		failure                  *Error
		wasConnected, isContinue bool
	}{
		{busy, true, true}, {busy, false, true}, {&Error{Code: codes.Unavailable}, false, true},
		{moved, true, true}, {moved, false, false}, {&Error{Code: codes.PermissionDenied}, true, false},
	} {
		watch := &Watch{ctx: context.Background(), background: background}
		if err := watch.wait(expected.failure, expected.wasConnected); (err == nil) != expected.isContinue {
			t.Errorf("after %v: %v", expected.failure, err)
		}
	}
	answered := &Watch{ctx: context.Background(), background: background, mayRetryRedirect: true}
	if first, second := answered.wait(moved, false), answered.wait(moved, false); first != nil || second != moved {
		t.Errorf("two loops of redirects after a report: %v, %v", first, second)
	}
	if err := (&Watch{ctx: context.Background()}).wait(busy, false); err != busy {
		t.Errorf("before the first report: %v", err)
	}
	close()
	if err := (&Watch{ctx: context.Background(), background: background}).wait(busy, true); err.Code != codes.Canceled {
		t.Errorf("after the client was closed: %v", err)
	}
}

func TestWatchedPathsAfterSymbolicLinks(t *testing.T) {
	for _, expected := range []struct{ path, asked, reported, known string }{
		{"/link", "/site/inbox", "/site/inbox/a", "/link/a"}, {"/link", "/site/inbox", "/site/inbox", "/link"},
		{"/link", "/", "/a", "/link/a"}, {"/link", "/", "/", "/link"}, {"/link", "/site", "", ""},
		{"/inbox", "/inbox", "/inbox/a", "/inbox/a"},
	} {
		watch := &Watch{path: expected.path, asked: expected.asked}
		if known := watch.pathKnownToCaller(expected.reported); known != expected.known {
			t.Errorf("%+v gives %s", expected, known)
		}
	}
}
