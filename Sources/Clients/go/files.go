// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"
	"io/fs"
	"sort"

	"example.org/blocktree/blocktreev1"
)

// Stat describes a file or directory. It follows symbolic links.
func (c *Client) Stat(ctx context.Context, path string) (*FileInfo, error) {
	answer, err := c.files().Stat(ctx, &blocktreev1.StatRequest{Path: path, Follow: true})
	if err != nil {
		return nil, err
	}
	return newFileInfo(path, answer.Info)
}

// Mkdir makes a directory.
func (c *Client) Mkdir(ctx context.Context, path string) error {
	_, err := c.files().MakeDirectory(ctx, &blocktreev1.MakeDirectoryRequest{Path: path})
	return err
}

// MkdirAll makes a directory, and those above it that do not exist. It does nothing if the directory exists.
func (c *Client) MkdirAll(ctx context.Context, path string) error {
	_, err := c.files().MakeDirectory(ctx, &blocktreev1.MakeDirectoryRequest{Path: path, Parents: true})
	return err
}

// Remove removes a file, a symbolic link or an empty directory. It goes to the trash if a trash rule applies.
func (c *Client) Remove(ctx context.Context, path string) error { return c.With().Remove(ctx, path) }

// Rename gives a file or directory another path, in one step. It replaces a file or an empty directory there. A
// replaced file goes to the trash if a trash rule applies.
func (c *Client) Rename(ctx context.Context, from string, to string) error {
	return c.With().Rename(ctx, from, to)
}

// ReadDir returns all entries of a directory, sorted by name. Use [Client.List] for large directories, and to
// learn whether the names are current.
func (c *Client) ReadDir(ctx context.Context, path string) ([]fs.DirEntry, error) {
	return sortedEntries(c.List(ctx, path))
}

func sortedEntries(listing *Listing) ([]fs.DirEntry, error) {
	var entries []fs.DirEntry
	for listing.Next() {
		entries = append(entries, listing.Entry())
	}
	sort.Slice(entries, func(i, j int) bool { return entries[i].Name() < entries[j].Name() })
	return entries, listing.Err()
}

// List lists a directory page by page, in no particular order:
//
//	listing := client.List(ctx, "/photos")
//	for listing.Next() {
//		fmt.Println(listing.Entry().Name())
//	}
//	if err := listing.Err(); err != nil { … }
func (c *Client) List(ctx context.Context, path string) *Listing {
	return &Listing{client: c, ctx: ctx, request: &blocktreev1.ListRequest{Path: path, WithInfo: true}}
}

// Listing is a directory that is being listed.
type Listing struct {
	client  *Client
	ctx     context.Context
	request *blocktreev1.ListRequest
	entry   *blocktreev1.DirectoryEntry
	page    []*blocktreev1.DirectoryEntry
	isLast  bool
	isStale bool
	err     error
}

// Next goes to the next entry. It returns false at the end, and after an error.
func (l *Listing) Next() bool {
	for len(l.page) == 0 {
		if l.isLast || l.err != nil {
			return false
		}
		answer, err := l.client.files().List(l.ctx, l.request)
		if err != nil {
			l.err = err
			return false
		}
		l.page, l.request.Cursor = answer.Entries, answer.NextCursor
		l.isLast = len(answer.NextCursor) == 0
		l.isStale = l.isStale || answer.IsStale
	}
	l.entry, l.page = l.page[0], l.page[1:]
	return true
}

// Entry returns the entry that Next has gone to.
func (l *Listing) Entry() *DirEntry { return &DirEntry{l.entry, l} }

// IsStale reports whether names may be missing or outdated: a page came from a cached copy, because the parent cluster
// cannot be reached.
func (l *Listing) IsStale() bool { return l.isStale }

// Err returns the error that ended the listing, if there was one.
func (l *Listing) Err() error { return l.err }

// ReadFile returns the content of a file. Use [Client.Open] or [Client.Download] for large ones, and [Client.ReadFiles]
// to get the content token, too.
func (c *Client) ReadFile(ctx context.Context, path string) ([]byte, error) {
	file, err := c.open(ctx, path, shortCall)
	if err != nil {
		return nil, err
	}
	return file.readAndClose()
}

func (f *File) readAndClose() ([]byte, error) {
	defer f.Close()
	content := &contentBuffer{size: f.info.message.Size, data: []byte{}}
	_, err := f.WriteTo(content)
	return content.data, err
}

// A contentBuffer collects a file whose size a node has announced. It allocates at most 8/7 of that size.
type contentBuffer struct {
	size uint64
	data []byte
}

// trustedSizeMax is the most that a contentBuffer allocates on a node's word alone.
const trustedSizeMax = 256 << 20

func (b *contentBuffer) Write(data []byte) (int, error) {
	if needed := uint64(len(b.data) + len(data)); needed > uint64(cap(b.data)) && needed <= b.size {
		capacity := b.size
		for capacity > trustedSizeMax && capacity/8 >= needed {
			capacity /= 8
		}
		b.data = append(make([]byte, 0, capacity), b.data...)
	}
	b.data = append(b.data, data...)
	return len(data), nil
}

// Download writes the content of a file to a writer, without holding it in memory.
func (c *Client) Download(ctx context.Context, path string, target io.Writer) error {
	file, err := c.Open(ctx, path)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = io.Copy(target, file)
	return err
}

// WriteFile stores a file, as [Client.Upload] does.
func (c *Client) WriteFile(ctx context.Context, path string, data []byte) error {
	return c.With().WriteFile(ctx, path, data)
}
