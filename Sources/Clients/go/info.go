// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"io/fs"
	"path"
	"time"

	"example.org/blocktree/blocktreev1"
)

// FileInfo describes a file or directory. It is an [fs.FileInfo]; Sys returns the *blocktreev1.FileInfo, which has the
// owner, the access list and more.
type FileInfo struct {
	name    string
	message *blocktreev1.FileInfo
}

func newFileInfo(name string, message *blocktreev1.FileInfo) (*FileInfo, error) {
	if message == nil {
		return nil, malformed("info")
	}
	return &FileInfo{name: path.Base(name), message: message}, nil
}

// Name returns the last component of the path.
func (i *FileInfo) Name() string { return i.name }

// Size returns the length in bytes.
func (i *FileInfo) Size() int64 { return int64(i.message.Size) }

// Mode returns the type and the permissions.
func (i *FileInfo) Mode() fs.FileMode {
	mode := fs.FileMode(i.message.Mode&0o777) | fileType(i.message.Type)
	for bit, flag := range map[uint32]fs.FileMode{
		0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky,
	} {
		if i.message.Mode&bit != 0 {
			mode |= flag
		}
	}
	return mode
}

// ModTime returns when the content last changed.
func (i *FileInfo) ModTime() time.Time {
	if exact := i.message.Modified; exact != nil {
		return time.Unix(exact.Seconds, int64(exact.Nanoseconds))
	}
	return time.Unix(0, i.message.ModifiedNs)
}

// IsDir reports whether it is a directory.
func (i *FileInfo) IsDir() bool { return i.message.Type == blocktreev1.FileType_FILE_TYPE_DIRECTORY }

// Sys returns the *blocktreev1.FileInfo.
func (i *FileInfo) Sys() interface{} { return i.message }

// ContentToken returns an opaque text that stands for this content of this file forever, also after a restore.
func (i *FileInfo) ContentToken() string { return i.message.ContentToken }

// IsHeld reports whether the file exists only while its holder lives: see [Client.HoldFile].
func (i *FileInfo) IsHeld() bool { return i.message.IsHeld }

func fileType(kind blocktreev1.FileType) fs.FileMode {
	switch kind {
	case blocktreev1.FileType_FILE_TYPE_DIRECTORY:
		return fs.ModeDir
	case blocktreev1.FileType_FILE_TYPE_SYMBOLIC_LINK:
		return fs.ModeSymlink
	}
	return 0
}

// DirEntry is a name in a directory. It is an [fs.DirEntry].
type DirEntry struct {
	message *blocktreev1.DirectoryEntry
	listing *Listing
}

// Name returns the name.
func (e *DirEntry) Name() string { return e.message.Name }

// IsDir reports whether it names a directory.
func (e *DirEntry) IsDir() bool { return e.Type().IsDir() }

// Type returns the type bits of what it names.
func (e *DirEntry) Type() fs.FileMode { return fileType(e.message.Type) }

// Info describes what it names, as of when the directory was listed. The error is [fs.ErrPermission] if the caller may
// not know. If the listing could not read the file, Info asks again with the listing's context, and returns that error.
func (e *DirEntry) Info() (fs.FileInfo, error) {
	if e.message.Info != nil {
		return newFileInfo(e.Name(), e.message.Info)
	} else if e.message.IsWithheld {
		return nil, &fs.PathError{Op: "stat", Path: e.Name(), Err: fs.ErrPermission}
	}
	request := &blocktreev1.StatRequest{Path: path.Join(e.listing.request.Path, e.Name())}
	answer, err := e.listing.client.files().Stat(e.listing.ctx, request)
	if err != nil {
		return nil, &fs.PathError{Op: "stat", Path: e.Name(), Err: err}
	}
	return newFileInfo(e.Name(), answer.Info)
}
