// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"time"

	"example.org/blocktree/blocktreev1"
)

func TestHeldFileElectsALeader(t *testing.T) {
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	domain.run("btrpc", "mkdir", "/app")
	domain.run("btrpc", "chmod", "777", "/app")
	ann := domain.client(domain.addUser("/ann"))

	first, err := client.HoldFile(ctx, "/app/leader", []byte("first"))
	must(t, err)
	seen, err := ann.ReadFiles(ctx, "/app", "leader")
	if must(t, err); string(seen.Files["leader"].Data) != "first" || !seen.Files["leader"].Info.IsHeld() {
		t.Errorf("Ann sees %v", seen)
	}
	_, err = ann.TryHoldFile(ctx, "/app/leader", nil)
	expectReason(t, err, "LOCKED")
	eventually(t, "a wait ends with its context", func() bool {
		waiting, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		_, err := ann.HoldFile(waiting, "/app/leader", nil)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the wait ends with %v", err)
		}
		return newError(err).Reason == "LOCKED"
	})

	var second *Lock
	elected := make(chan error)
	go func() {
		var err error
		second, err = ann.HoldFile(ctx, "/app/leader", []byte("second"))
		elected <- err
	}()
	must(t, first.Unlock())
	must(t, <-elected)
	if expectContent(t, client, "/app/leader", "second"); second.Token() <= first.Token() {
		t.Errorf("the token goes from %d to %d", first.Token(), second.Token())
	}
	must(t, second.Unlock())
	eventually(t, "the file is gone", func() bool {
		_, err := client.Stat(ctx, "/app/leader")
		return errors.Is(err, fs.ErrNotExist)
	})

	must(t, client.WriteFile(ctx, "/app/ordinary", nil))
	_, err = client.HoldFile(ctx, "/app/ordinary", nil)
	expectReason(t, err, "ALREADY_EXISTS")
	_, err = client.HoldFile(ctx, "/app/large", make([]byte, 64<<10+1))
	expectReason(t, err, "TOO_LARGE")
}

func TestUnlockReportsARemovedHeldFile(t *testing.T) {
	client, ctx := newDomain(t, 1).client(), limited(t)
	var holders [3]*Lock
	for index := range holders {
		var err error
		holders[index], err = client.HoldFile(ctx, "/entry", []byte("here"))
		if must(t, err); index < 2 {
			_, err = client.files().Remove(ctx, &blocktreev1.RemoveRequest{Path: "/entry"})
			must(t, err)
		}
		if index == 0 {
			expectReason(t, holders[0].Unlock(), "FENCED")
		}
	}
	expectReason(t, holders[1].Unlock(), "FENCED")
	expectContent(t, client, "/entry", "here")
	must(t, holders[2].Unlock())
}

func TestHeldFileResumesAfterAnOutage(t *testing.T) {
	t.Parallel()
	domain := newDomain(t, 1)
	client, ctx := domain.client(), limited(t)
	held, err := client.HoldFile(ctx, "/entry", []byte("here"))
	must(t, err)
	ordinary, err := client.Lock(ctx, "/lock", nil)
	must(t, err)

	before := held.Context()
	domain.kill("/node1")
	<-before.Done()
	<-ordinary.Done()
	expectReason(t, ordinary.Err(), "FENCED")
	expectReason(t, held.Err(), "PEER_UNREACHABLE")
	domain.start("/node1")
	if !held.WaitUntilHeld(ctx) {
		t.Fatal(held.Err())
	}

	tx := client.Begin(held.Context(), "/")
	tx.RequireLock(held)
	tx.WriteFile("fenced", nil)
	_, err = tx.Commit()
	must(t, err)
	expectContent(t, client, "/entry", "here")
	must(t, held.Unlock())
}
