// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"io"
	"io/fs"

	"example.org/blocktree/blocktreev1"
)

// Option changes how an [Editor] replaces or removes files.
type Option func(*Editor)

// Permanent deletes replaced and removed files instead of moving them to the trash. Remove also deletes the former
// versions of the file.
func Permanent() Option { return func(e *Editor) { e.isPermanent = true } }

// IfUnchanged replaces or removes a file only if it is still the one that info describes. Otherwise the error has the
// reason FILE_CHANGED. The info must come from this package, for example from [File.Stat] or [Client.Upload].
//
// With a nil info, a write only creates a file, and the error is [fs.ErrExist]. Rename and transactions refuse this
// option.
func IfUnchanged(info fs.FileInfo) Option {
	if own, ok := info.(*FileInfo); ok && own == nil {
		info = nil
	}
	return func(e *Editor) { e.isConditional, e.expected, e.token = true, info, nil }
}

// IfToken is [IfUnchanged] for a saved [FileInfo.ContentToken].
func IfToken(token string) Option {
	return func(e *Editor) { e.isConditional, e.expected, e.token = true, nil, &token }
}

// Editor writes, renames and removes files, and makes transactions, with options. Several goroutines can share one.
type Editor struct {
	client        *Client
	isPermanent   bool
	isConditional bool
	expected      fs.FileInfo
	token         *string
}

// With returns an editor that applies options to each change:
//
//	err := client.With(blocktree.Permanent()).Remove(ctx, "/secret.txt")
func (c *Client) With(options ...Option) *Editor {
	editor := &Editor{client: c}
	for _, option := range options {
		option(editor)
	}
	return editor
}

// WriteFile is [Client.WriteFile] with the editor's options.
func (e *Editor) WriteFile(ctx context.Context, path string, data []byte) error {
	_, err := e.Upload(ctx, path, bytes.NewReader(data))
	return err
}

// Create is [Client.Create] with the editor's options.
func (e *Editor) Create(ctx context.Context, path string) io.WriteCloser {
	return newFileWriter(ctx, func(source io.Reader) error {
		_, err := e.Upload(ctx, path, source)
		return err
	})
}

// Upload is [Client.Upload] with the editor's options.
func (e *Editor) Upload(ctx context.Context, path string, source io.Reader) (*FileInfo, error) {
	header := &blocktreev1.WriteHeader{Path: path, Permanent: e.isPermanent}
	switch {
	case !e.isConditional:
		header.WriteMode = blocktreev1.WriteMode_WRITE_MODE_REPLACE
	case e.expected == nil && e.token == nil:
		header.WriteMode = blocktreev1.WriteMode_WRITE_MODE_CREATE
	default:
		file, err := e.expectedFile()
		if err != nil {
			return nil, err
		}
		header.WriteMode = blocktreev1.WriteMode_WRITE_MODE_REPLACE_UNCHANGED
		header.ReplacedToken = file.ContentToken
		if file.FileId != nil {
			header.Replaced = &blocktreev1.ReplacedFile{FileId: file.FileId, Version: file.Version}
		}
	}
	return e.client.upload(ctx, header, source)
}

// Remove is [Client.Remove] with the editor's options.
func (e *Editor) Remove(ctx context.Context, path string) error {
	request := &blocktreev1.RemoveRequest{
		Path: path, Kind: blocktreev1.RemoveKind_REMOVE_KIND_ANY, Permanent: e.isPermanent,
	}
	if e.isConditional {
		file, err := e.expectedFile()
		if err != nil {
			return err
		}
		request.Kind = blocktreev1.RemoveKind_REMOVE_KIND_UNCHANGED
		request.Expected = &blocktreev1.RemovedFile{
			FileId: file.FileId, Version: file.Version, ContentToken: file.ContentToken,
		}
	}
	_, err := e.client.files().Remove(ctx, request)
	return err
}

// Rename is [Client.Rename] with the editor's options.
func (e *Editor) Rename(ctx context.Context, from string, to string) error {
	if e.isConditional {
		return newInvalidError("Rename does not support IfUnchanged: write the file instead")
	}
	_, err := e.client.files().Rename(ctx, &blocktreev1.RenameRequest{From: from, To: to, Permanent: e.isPermanent})
	return err
}

func (e *Editor) expectedFile() (*blocktreev1.FileInfo, error) {
	if e.token != nil {
		if *e.token == "" {
			return nil, newInvalidError("the content token is empty: get it from Stat")
		}
		return &blocktreev1.FileInfo{ContentToken: *e.token}, nil
	}
	if e.expected != nil {
		// Without an id, the process would accept any file.
		if file, _ := e.expected.Sys().(*blocktreev1.FileInfo); file.GetFileId() != nil {
			return file, nil
		}
	}
	return nil, newInvalidError("IfUnchanged needs the description of a file in the domain: get it from Stat")
}
