// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"path"

	"example.org/blocktree/blocktreev1"
)

// baseDirectory is the path of the base directory itself, in a snapshot or a transaction.
const baseDirectory = "."

// Snapshot holds several files as of one moment.
type Snapshot struct {
	// Files has the files by their paths below the directory. An absent file has no entry.
	Files map[string]FileContent
	// DirectoryToken is the content token of the directory. It changes when a file directly in the directory is added,
	// removed, renamed or replaced. It is empty if the caller may not know all names in the directory.
	DirectoryToken string
}

// FileContent is the whole content of a file, and the description that belongs to it.
type FileContent struct {
	Data []byte
	// Info has the content token. Pass it to [IfUnchanged] or [Transaction.RequireUnchanged].
	Info *FileInfo
}

// ReadFiles reads files as of one moment: at most 1,000, with 2 MiB together. The paths are relative to the directory,
// and cannot have ".." or symbolic links. One unreadable file fails the call, and [Error.Path] names it.
func (c *Client) ReadFiles(ctx context.Context, directory string, paths ...string) (*Snapshot, error) {
	if len(paths) > 0 {
		return c.readSnapshot(ctx, directory, paths)
	}
	// A request without paths would read all files.
	snapshot, err := c.readSnapshot(ctx, directory, []string{baseDirectory})
	if err == nil {
		delete(snapshot.Files, baseDirectory)
	}
	return snapshot, err
}

// ReadAllFiles is [Client.ReadFiles] for all regular files directly in a directory.
func (c *Client) ReadAllFiles(ctx context.Context, directory string) (*Snapshot, error) {
	return c.readSnapshot(ctx, directory, nil)
}

func (c *Client) readSnapshot(ctx context.Context, directory string, paths []string) (*Snapshot, error) {
	answer, err := c.files().ReadFiles(ctx, &blocktreev1.ReadFilesRequest{Directory: directory, Paths: paths})
	if err != nil {
		failure := newError(err)
		if index, isNamed := failure.index("path", len(paths)); isNamed {
			failure.setPath(directory, paths[index])
		}
		return nil, failure
	}
	if len(paths) > 0 && len(answer.Files) != len(paths) {
		return nil, malformed("files")
	}
	snapshot := &Snapshot{Files: make(map[string]FileContent, len(answer.Files)), DirectoryToken: answer.DirectoryToken}
	for i, file := range answer.Files {
		name := file.Path
		if len(paths) > 0 {
			name = paths[i]
		}
		if file.Info != nil {
			snapshot.Files[name] = FileContent{file.Data, &FileInfo{name: path.Base(name), message: file.Info}}
		}
	}
	return snapshot, nil
}
