// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

func TestLockMovesToAnotherProcess(t *testing.T) {
	domain := newDomain(t, 3)
	client, ctx := domain.client(), limited(t)
	lock, err := client.Lock(ctx, "/lock", &LockOptions{Shared: true})
	must(t, err)
	holder := client.route("/").all()[0].path
	eventually(t, "the client knows all processes", func() bool { return len(client.route("/").all()) == 3 })
	must(t, client.Rename(ctx, "/lock", "/renamed"))
	domain.kill(holder)
	eventually(t, "a wait ends with its context", func() bool {
		waiting, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		_, err := client.Lock(waiting, "/renamed", nil)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the wait ends with %v", err)
		}
		return newError(err).Reason == "LOCKED"
	})
	must(t, lock.Unlock())
	must(t, lock.Unlock())

	next, err := client.Lock(ctx, "/renamed", nil)
	must(t, err)
	client.Close()
	<-next.Context().Done()
	expectReason(t, next.Unlock(), "FENCED")
}

// A lockingProcess has one lock. It has no KeepFiles, so each renewal must move the lock to a new opening.
type lockingProcess struct {
	blocktreev1.UnimplementedFilesystemServiceServer
	leaseMs uint32

	sync.Mutex
	openCount, grantCount int
	holder                string
	// Whether each second grant loses its answer.
	losesAnswers bool
	isDown       bool
	// Whether an unlock loses its answer, or fails without an effect.
	losesUnlockAnswer, failsUnlock bool
	// Whether closing an opening fails to release its lock, which a real node does not report.
	keepsClosedLocks bool
	// If set, the next grant closes it, and gets no answer.
	stallsGrant chan struct{}
}

func (p *lockingProcess) with(body func()) {
	p.Lock()
	defer p.Unlock()
	body()
}

func (p *lockingProcess) OpenFile(context.Context, *blocktreev1.OpenFileRequest) (*blocktreev1.OpenFileResponse, error) {
	p.Lock()
	defer p.Unlock()
	if p.isDown {
		return nil, &Error{Code: codes.Unavailable}
	}
	p.openCount++
	name := fmt.Sprint(p.openCount)
	return &blocktreev1.OpenFileResponse{OpenFile: name, Holder: []byte(name)}, nil
}

func (p *lockingProcess) Stat(context.Context, *blocktreev1.StatRequest) (*blocktreev1.StatResponse, error) {
	return &blocktreev1.StatResponse{Info: &blocktreev1.FileInfo{}}, nil
}

func (p *lockingProcess) LockFile(
	ctx context.Context, request *blocktreev1.LockFileRequest,
) (*blocktreev1.LockFileResponse, error) {
	p.Lock()
	defer p.Unlock()
	if request.Kind == blocktreev1.LockKind_LOCK_KIND_NONE {
		return p.unlock(request.OpenFile)
	}
	if string(request.FormerHolder) != p.holder && request.OpenFile != p.holder {
		return nil, newFencedError()
	}
	p.holder = request.OpenFile
	if stalled := p.stallsGrant; stalled != nil {
		p.stallsGrant = nil
		p.Unlock()
		close(stalled)
		<-ctx.Done()
		p.Lock()
		return nil, ctx.Err()
	}
	if p.grantCount++; p.losesAnswers && p.grantCount%2 == 1 {
		return nil, &Error{Code: codes.Unavailable}
	}
	return &blocktreev1.LockFileResponse{LeaseMs: p.leaseMs, Holder: []byte(p.holder)}, nil
}

func (p *lockingProcess) unlock(holder string) (*blocktreev1.LockFileResponse, error) {
	if p.failsUnlock || p.isDown {
		p.failsUnlock = false
		return nil, &Error{Code: codes.Unavailable}
	}
	if holder == p.holder {
		p.holder = ""
	}
	if p.losesUnlockAnswer {
		return nil, &Error{Code: codes.Unavailable}
	}
	return &blocktreev1.LockFileResponse{}, nil
}

func (p *lockingProcess) CloseFiles(
	_ context.Context, request *blocktreev1.CloseFilesRequest,
) (*blocktreev1.CloseFilesResponse, error) {
	p.Lock()
	defer p.Unlock()
	if contains(request.OpenFiles, p.holder) && !p.keepsClosedLocks {
		p.holder = ""
	}
	return &blocktreev1.CloseFilesResponse{}, nil
}

func TestUnlockReleasesDespiteFailures(t *testing.T) {
	for name, process := range map[string]*lockingProcess{
		"a failed unlock": {failsUnlock: true}, "a lost answer": {losesUnlockAnswer: true},
		"lost grants": {losesAnswers: true, failsUnlock: true},
	} {
		process.leaseMs, process.keepsClosedLocks = 600_000, true
		lock, err := newScriptedClient(t, process).TryLock(limited(t), "/lock", nil)
		must(t, err)
		must(t, lock.Unlock())
		process.with(func() {
			if process.holder != "" {
				t.Errorf("after %s, the holder is %q", name, process.holder)
			}
		})
	}
}

func TestUnlockDuringATakeover(t *testing.T) {
	t.Parallel()
	process := &lockingProcess{leaseMs: 600_000, keepsClosedLocks: true}
	lock, err := newScriptedClient(t, process).TryLock(limited(t), "/lock", nil)
	must(t, err)
	// The process moves the lock to a new opening, and does not answer.
	moved := make(chan struct{})
	process.with(func() { process.stallsGrant = moved })
	<-moved
	must(t, lock.Unlock())
	process.with(func() {
		if process.holder != "" {
			t.Errorf("the holder is %q", process.holder)
		}
	})
}

func TestUnconfirmedUnlockFails(t *testing.T) {
	t.Parallel()
	process := &lockingProcess{leaseMs: 600_000}
	lock, err := newScriptedClient(t, process).TryLock(limited(t), "/lock", nil)
	must(t, err)
	process.with(func() { process.isDown = true })
	err = lock.Unlock()
	if expectReason(t, err, "PEER_UNREACHABLE"); !newError(err).MayBeDone {
		t.Errorf("%v is certain", err)
	}
}

func TestLockOfAReplacedFileIsWithdrawn(t *testing.T) {
	t.Parallel()
	client, ctx := newDomain(t, 1).client(), limited(t)
	renamed, err := client.Lock(ctx, "/renamed", nil)
	must(t, err)
	must(t, client.Rename(ctx, "/renamed", "/elsewhere"))
	removed, err := client.HoldFile(ctx, "/removed", nil)
	must(t, err)
	must(t, client.Remove(ctx, "/removed"))
	must(t, client.Mkdir(ctx, "/directory"))
	moved, err := client.HoldFile(ctx, "/directory/held", nil)
	must(t, err)
	must(t, client.Rename(ctx, "/directory", "/moved"))
	must(t, client.WriteFile(ctx, "/directory", nil))
	replaced, err := client.Lock(ctx, "/replaced", nil)
	must(t, err)
	must(t, client.WriteFile(ctx, "/replaced", []byte("new")))
	for _, lock := range []*Lock{removed, moved, replaced} {
		<-lock.Done()
		if lock.IsHeld() || lock.WaitUntilHeld(ctx) {
			t.Errorf("%s is held", lock.path)
		}
		expectReason(t, lock.Unlock(), "FENCED")
	}
	must(t, renamed.Unlock())
}

func TestLostLocksAreReported(t *testing.T) {
	for _, isDown := range []bool{false, true} {
		process := &lockingProcess{leaseMs: 600_000}
		if isDown {
			process.leaseMs = 3_200
		}
		lock, err := newScriptedClient(t, process).Lock(limited(t), "/lock", nil)
		must(t, err)
		process.with(func() { process.holder, process.isDown = "another client", isDown })
		<-lock.Context().Done()
		expectReason(t, lock.Err(), "FENCED")
		expectReason(t, lock.Unlock(), "FENCED")
	}
}
