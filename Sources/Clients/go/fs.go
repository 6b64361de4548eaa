// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

// FS returns a directory as a read-only filesystem, for [fs.WalkDir], http.FS, template.ParseFS and the like. The
// context applies to all of its operations. Its files can seek, and read at an offset.
//
// As with os.Root, a symbolic link that leads out of the directory gives [fs.ErrPermission]. That check takes one call
// for each name in a path, unless the directory is "/".
func (c *Client) FS(ctx context.Context, directory string) fs.FS {
	return &treeFS{c, ctx, path.Clean(directory)}
}

type treeFS struct {
	client    *Client
	ctx       context.Context
	directory string
}

// openAttemptCountMax limits how often a file is looked up again because it was replaced while it was being opened.
const openAttemptCountMax = 10

var errReplaced = &Error{
	Code: codes.Aborted, Reason: reasonConflict, Message: "the file was replaced while it was being opened: try again",
}

// withPlace runs body with the place of a name, and reports errors as package fs requires.
func withPlace[T any](t *treeFS, verb string, name string, followsLast bool, body func(place) (T, error)) (T, error) {
	var result, none T
	if !fs.ValidPath(name) {
		return none, &fs.PathError{Op: verb, Path: name, Err: fs.ErrInvalid}
	}
	var err error = errReplaced
	for i := 0; i < openAttemptCountMax && err == errReplaced; i++ {
		var found place
		if found, err = t.resolve(t.ctx, name, followsLast); err == nil {
			result, err = body(found)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		// os.IsNotExist knows only this value.
		err = fs.ErrNotExist
	}
	if err != nil {
		return none, &fs.PathError{Op: verb, Path: name, Err: err}
	}
	return result, nil
}

// openFile opens the file that was found. The node follows the path again, where a link may be by now.
func (t *treeFS) openFile(found place, class callClass) (*File, error) {
	file, err := t.client.open(t.ctx, found.path, class)
	if err == nil && !found.holds(file) {
		file.Close()
		return nil, errReplaced
	}
	return file, err
}

func (t *treeFS) list(found place) *Listing {
	listing := t.client.List(t.ctx, found.path)
	listing.request.Known = found.known()
	return listing
}

// describe returns the description of a place under the name that has led there.
func (t *treeFS) describe(name string, found place, follows bool) (*FileInfo, error) {
	if found.info == nil {
		answer, err := t.client.files().Stat(t.ctx, &blocktreev1.StatRequest{Path: found.path, Follow: follows})
		if err != nil {
			return nil, err
		}
		found.info = answer.Info
	}
	return newFileInfo(path.Join(t.directory, name), found.info)
}

func (t *treeFS) Open(name string) (fs.File, error) {
	return withPlace(t, "open", name, true, func(found place) (fs.File, error) {
		if found.info.GetType() != blocktreev1.FileType_FILE_TYPE_DIRECTORY {
			file, err := t.openFile(found, longCall)
			if err == nil {
				file.info.name = path.Base(path.Join(t.directory, name))
				return fsFile{file}, nil
			} else if found.info != nil || newError(err).Reason != reasonIsDirectory {
				return nil, err
			}
		}
		info, err := t.describe(name, found, true)
		return &fsDirectory{name: name, info: info, listing: t.list(found)}, err
	})
}

func (t *treeFS) ReadFile(name string) ([]byte, error) {
	return withPlace(t, "open", name, true, func(found place) ([]byte, error) {
		file, err := t.openFile(found, shortCall)
		if err != nil {
			return nil, err
		}
		return file.readAndClose()
	})
}

// ReadDir returns stale entries with an error, so that walks, copies and searches do not pass as complete.
func (t *treeFS) ReadDir(name string) ([]fs.DirEntry, error) {
	var listing *Listing
	entries, err := withPlace(t, "readdir", name, true, func(found place) ([]fs.DirEntry, error) {
		listing = t.list(found)
		return sortedEntries(listing)
	})
	if err == nil && listing.IsStale() {
		message := "names may be missing, because the parent cluster cannot be reached"
		stale := &Error{Code: codes.Unavailable, Reason: reasonParentUnreachable, Message: message}
		err = &fs.PathError{Op: "readdir", Path: name, Err: stale}
	}
	return entries, err
}

func (t *treeFS) Stat(name string) (fs.FileInfo, error) {
	return withPlace(t, "stat", name, true, func(found place) (fs.FileInfo, error) {
		return t.describe(name, found, true)
	})
}

// Lstat and ReadLink implement fs.ReadLinkFS of Go 1.25.
func (t *treeFS) Lstat(name string) (fs.FileInfo, error) {
	return withPlace(t, "lstat", name, false, func(found place) (fs.FileInfo, error) {
		return t.describe(name, found, false)
	})
}

func (t *treeFS) ReadLink(name string) (string, error) {
	return withPlace(t, "readlink", name, false, func(found place) (string, error) {
		request := &blocktreev1.ReadSymbolicLinkRequest{Path: found.path, Known: found.known()}
		answer, err := t.client.files().ReadSymbolicLink(t.ctx, request)
		return answer.GetTarget(), err
	})
}

// An fsFile is a File whose Stat has the signature of [fs.File].
type fsFile struct{ *File }

func (f fsFile) Stat() (fs.FileInfo, error) { return f.info, nil }

// An fsDirectory is an [fs.ReadDirFile].
type fsDirectory struct {
	name string
	info *FileInfo
	// Nil after Close.
	listing *Listing
}

func (d *fsDirectory) Stat() (fs.FileInfo, error) { return d.info, nil }

func (d *fsDirectory) Read([]byte) (int, error) {
	err := &Error{Code: codes.FailedPrecondition, Reason: reasonIsDirectory, Message: "is a directory"}
	return 0, &fs.PathError{Op: "read", Path: d.name, Err: err}
}

func (d *fsDirectory) ReadDir(count int) ([]fs.DirEntry, error) {
	if d.listing == nil {
		return nil, &fs.PathError{Op: "readdir", Path: d.name, Err: fs.ErrClosed}
	}
	var entries []fs.DirEntry
	for (count <= 0 || len(entries) < count) && d.listing.Next() {
		entries = append(entries, d.listing.Entry())
	}
	if err := d.listing.Err(); err != nil {
		return entries, &fs.PathError{Op: "readdir", Path: d.name, Err: err}
	}
	if count > 0 && len(entries) == 0 {
		return nil, io.EOF
	}
	return entries, nil
}

func (d *fsDirectory) Close() error {
	d.listing = nil
	return nil
}
