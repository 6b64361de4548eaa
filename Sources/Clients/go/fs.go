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
// As with os.DirFS, symbolic links are followed even if they lead out of the directory.
func (c *Client) FS(ctx context.Context, directory string) fs.FS { return &treeFS{c, ctx, directory} }

type treeFS struct {
	client    *Client
	ctx       context.Context
	directory string
}

// withPath runs body with the path of a name in the domain, and reports errors as package fs requires.
func withPath[T any](t *treeFS, verb string, name string, body func(context.Context, string) (T, error)) (T, error) {
	var none T
	if !fs.ValidPath(name) {
		return none, &fs.PathError{Op: verb, Path: name, Err: fs.ErrInvalid}
	}
	result, err := body(t.ctx, path.Join(t.directory, name))
	if errors.Is(err, fs.ErrNotExist) {
		// os.IsNotExist knows only this value.
		err = fs.ErrNotExist
	}
	if err != nil {
		return none, &fs.PathError{Op: verb, Path: name, Err: err}
	}
	return result, nil
}

func (t *treeFS) Open(name string) (fs.File, error) {
	return withPath(t, "open", name, func(ctx context.Context, path string) (fs.File, error) {
		file, err := t.client.Open(ctx, path)
		if err == nil || newError(err).Reason != reasonIsDirectory {
			return fsFile{file}, err
		}
		info, err := t.client.Stat(ctx, path)
		return &fsDirectory{name: name, info: info, listing: t.client.List(ctx, path)}, err
	})
}

func (t *treeFS) ReadFile(name string) ([]byte, error) {
	return withPath(t, "open", name, t.client.ReadFile)
}

// ReadDir returns stale entries with an error, so that walks, copies and searches do not pass as complete.
func (t *treeFS) ReadDir(name string) ([]fs.DirEntry, error) {
	listing := t.client.List(t.ctx, path.Join(t.directory, name))
	entries, err := withPath(t, "readdir", name, func(context.Context, string) ([]fs.DirEntry, error) {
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
	return withPath(t, "stat", name, func(ctx context.Context, path string) (fs.FileInfo, error) {
		return t.client.Stat(ctx, path)
	})
}

// Lstat and ReadLink implement fs.ReadLinkFS of Go 1.25.
func (t *treeFS) Lstat(name string) (fs.FileInfo, error) {
	return withPath(t, "lstat", name, func(ctx context.Context, path string) (fs.FileInfo, error) {
		answer, err := t.client.files().Stat(ctx, &blocktreev1.StatRequest{Path: path, Follow: name == "."})
		if err != nil {
			return nil, err
		}
		return newFileInfo(path, answer.Info)
	})
}

func (t *treeFS) ReadLink(name string) (string, error) {
	return withPath(t, "readlink", name, func(ctx context.Context, path string) (string, error) {
		answer, err := t.client.files().ReadSymbolicLink(ctx, &blocktreev1.ReadSymbolicLinkRequest{Path: path})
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
