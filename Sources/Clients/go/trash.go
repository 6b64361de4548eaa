// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"path"
	"sort"
	"time"

	"example.org/blocktree/blocktreev1"
)

// TrashItem is a removed file or directory, or a previous version of a file.
type TrashItem struct {
	// Path is the present path. With it, you can read the item, or delete it with Remove.
	Path string
	// OriginalPath is the path before the removal.
	OriginalPath string
	// Removed is when the item went to the trash.
	Removed time.Time
	// KeptUntil is when the item expires. It can go sooner.
	KeptUntil time.Time
	// IsVersion says that the item is the previous content of a replaced file.
	IsVersion bool
}

// ListTrash returns the items in the trash of one directory that the caller may remove, the oldest first.
func (c *Client) ListTrash(ctx context.Context, directory string) ([]TrashItem, error) {
	listing := &Listing{client: c, ctx: ctx, request: &blocktreev1.ListRequest{Path: directory, Trash: true}}
	var items []TrashItem
	for listing.Next() {
		item := listing.entry.Trash
		if item == nil {
			return nil, malformed("trash")
		}
		items = append(items, TrashItem{
			Path: path.Join(directory, item.Name), OriginalPath: path.Join(directory, item.OriginalName),
			Removed: time.Unix(0, item.RemovedNs), KeptUntil: time.Unix(0, item.KeptUntilNs),
			IsVersion: item.Kind == blocktreev1.TrashItemKind_TRASH_ITEM_KIND_VERSION,
		})
	}
	sort.SliceStable(items, func(i, j int) bool { return items[i].Removed.Before(items[j].Removed) })
	return items, listing.Err()
}

// Restore moves an item out of the trash, to a path such as its OriginalPath. It never replaces a file: if the path
// exists, the error is [fs.ErrExist].
func (c *Client) Restore(ctx context.Context, item TrashItem, to string) error {
	_, err := c.files().Rename(ctx, &blocktreev1.RenameRequest{From: item.Path, To: to, NoReplace: true})
	return err
}
