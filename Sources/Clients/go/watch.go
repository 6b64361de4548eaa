// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"strings"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

const (
	// watchPauseMin and watchPauseMax limit the pause before a watch that has ended with an error continues.
	watchPauseMin = 100 * time.Millisecond
	watchPauseMax = 4 * time.Second
)

// WatchKind is the kind of a change.
type WatchKind string

// The kinds of changes.
const (
	// Created means that the name was added. A recursive watch also reports everything in a new directory.
	Created WatchKind = "created"
	// Changed means that the content was written or replaced.
	Changed WatchKind = "changed"
	// AttributesChanged means that permissions, times or other attributes were set.
	AttributesChanged WatchKind = "attributes"
	// Removed means that the name was removed, or put into the trash. If it was that of a directory, everything below it
	// is gone.
	Removed WatchKind = "removed"
	// Renamed means that the file has another name. It may have replaced another file.
	Renamed WatchKind = "renamed"
	// NamesChanged means that names in the directory may have been removed or renamed while there was no connection.
	// List the directory again, with all directories in it.
	NamesChanged WatchKind = "names"
	// ChangesLost means that any file may have changed. Read everything again.
	ChangesLost WatchKind = "lost"
	// Unwatched means that changes in the directory are not reported, because other processes serve it, or because it
	// is damaged. Watch it by its own path.
	Unwatched WatchKind = "unwatched"
)

var watchKinds = map[blocktreev1.WatchEventKind]WatchKind{
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_CREATED:            Created,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_CHANGED:            Changed,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_ATTRIBUTES_CHANGED: AttributesChanged,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_REMOVED:            Removed,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_RENAMED:            Renamed,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_NAMES_CHANGED:      NamesChanged,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_CHANGES_LOST:       ChangesLost,
	blocktreev1.WatchEventKind_WATCH_EVENT_KIND_UNWATCHED:          Unwatched,
}

// WatchEvent is a change of a file or directory. It can stand for several changes of the same file.
type WatchEvent struct {
	// Kind says what has changed.
	Kind WatchKind
	// Path is the path of the file or directory.
	Path string
	// FormerPath is the path before a rename; otherwise empty.
	FormerPath string

	message *blocktreev1.WatchEvent
}

// Sys returns the *blocktreev1.WatchEvent, which has the id, the type and the version of the file.
func (e *WatchEvent) Sys() interface{} { return e.message }

// WatchOptions are the options of a watch.
type WatchOptions struct {
	// Recursive says whether to watch everything below the directory, up to 200,000 names.
	Recursive bool
	// MissingOK says whether to wait while the path does not exist, instead of failing or ending.
	MissingOK bool
	// After is the last [Watch.Position] of an earlier watch of the same path, to continue there.
	After []byte
}

// Watch reports changes of a file, or of a directory and the names in it:
//
//	watch := client.Watch(ctx, "/inbox", nil)
//	for watch.Next() {
//		for _, event := range watch.Events() {
//			fmt.Println(event.Kind, event.Path)
//		}
//	}
//	if err := watch.Err(); err != nil { … }
//
// The first report has no events: from then on, all changes are reported. If the connection is lost, the watch
// continues at any process that serves the path, and tries that until the context ends. If it cannot tell what has
// changed meanwhile, it reports [NamesChanged] or [ChangesLost]. Some changes can be reported twice.
//
// The watch follows its path: after a swap of a symbolic link or directory, it reports [Changed] for a file or
// [ChangesLost] for a directory. A watch of a file continues after its removal. If a watched directory is gone for two
// seconds, the watch ends, with an error only if it had no connection then. To end a watch, cancel the context. The
// options may be nil.
func (c *Client) Watch(ctx context.Context, path string, options *WatchOptions) *Watch {
	watch := &Watch{client: c, ctx: ctx, path: path, pause: watchPauseMin}
	if options != nil {
		watch.options = *options
		watch.position = options.After
	}
	return watch
}

// Watch is a file or directory that is being watched. Its methods must not be called at the same time.
type Watch struct {
	client  *Client
	ctx     context.Context
	path    string
	options WatchOptions

	// The stream from the present process, and the path in its request; nil while there is no connection.
	stream blocktreev1.FilesystemService_WatchClient
	asked  string
	cancel context.CancelFunc
	// Ends when the client is closed.
	background context.Context
	pause      time.Duration
	// Whether a process has answered since the last redirect that led nowhere.
	mayRetryRedirect bool

	events   []*WatchEvent
	position []byte
	isOver   bool
	err      error
}

// Next waits for the next report. It returns false at the end, and after an error.
func (w *Watch) Next() bool {
	for !w.isOver {
		var report *blocktreev1.WatchResponse
		var err error
		wasConnected := w.stream != nil
		if wasConnected {
			report, err = w.stream.Recv()
		} else {
			report, err = w.connect()
		}
		if err == nil {
			w.events, w.position = w.eventsOf(report), report.Position
			w.pause, w.mayRetryRedirect = watchPauseMin, true
			return true
		}
		w.disconnect()
		if err == io.EOF {
			w.isOver = true
		} else if err := w.wait(newError(err), wasConnected); err != nil {
			err.subject = w.path
			w.isOver, w.err = true, err
		}
	}
	w.events = nil
	return false
}

// Events returns the changes of the report that Next has received.
func (w *Watch) Events() []*WatchEvent { return w.events }

// Position returns the position after this report. Another watch of the path can continue there.
func (w *Watch) Position() []byte { return w.position }

// Err returns the error that ended the watch, if there was one.
func (w *Watch) Err() error { return w.err }

// connect begins a watch after the last position, and returns its first report, or io.EOF if the directory is gone.
func (w *Watch) connect() (*blocktreev1.WatchResponse, error) {
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(w.ctx)
	var report *blocktreev1.WatchResponse
	operation := operation{path: w.path, subject: w.path, isRepeatable: true, class: longCall}
	err := w.client.perform(ctx, operation, func(a *attempt) error {
		request := &blocktreev1.WatchRequest{
			Path: a.path, Recursive: w.options.Recursive, AcceptsAbsence: w.options.MissingOK, Position: w.position,
		}
		stream, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Watch(ctx, request, checkedByAnswer{})
		if err != nil {
			return err
		}
		a.isSent = true
		report, err = stream.Recv()
		if err == io.EOF {
			return nil
		}
		w.stream, w.asked = stream, a.path
		return err
	})
	if err != nil {
		return nil, err
	}
	if report == nil {
		return nil, io.EOF
	}
	w.client.mutex.Lock()
	defer w.client.mutex.Unlock()
	w.background = w.client.background
	return report, nil
}

func (w *Watch) disconnect() {
	w.cancel()
	w.stream = nil
}

// wait pauses before the next attempt. It returns an error if there must be none.
//
// wasConnected says whether the process had sent reports. Then another one may continue, also after errors that are
// final if they come from all processes.
func (w *Watch) wait(failure *Error, wasConnected bool) *Error {
	isTemporary := failure.Code == codes.Unavailable || failure.Code == codes.DeadlineExceeded ||
		failure.Reason == reasonBusy || wasConnected && (failure.isTransient() || failure.isUndone())
	if failure.Reason == reasonRedirected && !wasConnected {
		// A drain can end during the search, which then looks like a loop. A real loop fails again.
		isTemporary, w.mayRetryRedirect = w.mayRetryRedirect, false
	}
	// Before the first report, the caller must learn that no process answers.
	if !isTemporary || w.background == nil {
		return failure
	}
	select {
	case <-time.After(w.pause):
	case <-w.background.Done():
	case <-w.ctx.Done():
	}
	if w.ctx.Err() != nil {
		return newError(w.ctx.Err())
	}
	if w.background.Err() != nil {
		return newClosedError()
	}
	if w.pause *= 2; w.pause > watchPauseMax {
		w.pause = watchPauseMax
	}
	return nil
}

func (w *Watch) eventsOf(report *blocktreev1.WatchResponse) []*WatchEvent {
	events := make([]*WatchEvent, len(report.Events))
	for i, event := range report.Events {
		kind, isKnown := watchKinds[event.Kind]
		if !isKnown {
			// A later release has other kinds. Reading everything again is always right.
			kind = ChangesLost
		}
		events[i] = &WatchEvent{
			Kind: kind, Path: w.pathKnownToCaller(event.Path), FormerPath: w.pathKnownToCaller(event.FormerPath), message: event,
		}
	}
	return events
}

// pathKnownToCaller changes a path in a report if symbolic links have led to another cluster. Then the request had
// another path than the caller's.
func (w *Watch) pathKnownToCaller(reported string) string {
	if w.asked == w.path || reported == "" || !isWithin(reported, w.asked) {
		return reported
	}
	below := strings.TrimPrefix(reported[len(w.asked):], "/")
	if below == "" {
		return w.path
	}
	return strings.TrimSuffix(w.path, "/") + "/" + below
}
