// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"testing"
	"time"
)

func TestRestoreFromTheTrash(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	must(t, client.Mkdir(ctx, "/d"))
	domain.run("btrpc", "trash", "keep", "/d", "1d")
	must(t, client.WriteFile(ctx, "/d/removed", []byte("removed")))
	must(t, client.Remove(ctx, "/d/removed"))
	must(t, client.WriteFile(ctx, "/d/letter", []byte("first")))
	must(t, client.WriteFile(ctx, "/d/letter", []byte("second")))

	items, err := client.ListTrash(ctx, "/d")
	if must(t, err); len(items) != 2 {
		t.Fatalf("the trash has %v", items)
	}
	removed, version := items[0], items[1]
	if removed.OriginalPath != "/d/removed" || removed.IsVersion || !version.IsVersion ||
		removed.KeptUntil.Sub(removed.Removed) != 24*time.Hour {
		t.Errorf("the trash has %v", items)
	}
	expectContent(t, client, version.Path, "first")
	expectReason(t, client.Restore(ctx, version, version.OriginalPath), "ALREADY_EXISTS")
	must(t, client.Restore(ctx, version, "/d/first letter"))
	must(t, client.Restore(ctx, removed, removed.OriginalPath))
	expectContent(t, client, "/d/letter", "second")
	expectContent(t, client, "/d/first letter", "first")
	expectContent(t, client, "/d/removed", "removed")
}
