// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

// renewalInterval is the time between two renewals of a lock.
const renewalInterval = time.Second

// LockOptions are the options of a lock.
type LockOptions struct {
	// Shared lets other clients have shared locks at the same time. It needs only permission to read an existing file.
	Shared bool
}

// Lock is an advisory lock on a whole file. The client renews it until Unlock, and moves it to another process if its
// process stops. Several goroutines can use it.
type Lock struct {
	path   string
	fileID *blocktreev1.FileId
	token  uint64
	// Ends when the lock is lost or released.
	ctx    context.Context
	cancel context.CancelFunc
	// Unlock closes the first channel, and waits for the second.
	unlocking, unlocked chan struct{}
	once                sync.Once

	mutex sync.Mutex
	// Until when the program can rely on the lock; zero after Unlock.
	validUntil time.Time
	loss       error
}

// Lock waits for a lock on a file, and creates the file if it does not exist. The context limits only the wait. The
// options may be nil.
//
// The lock belongs to the file, not to its name, and a write replaces the file. So lock a file that is never written.
func (c *Client) Lock(ctx context.Context, path string, options *LockOptions) (*Lock, error) {
	return c.lock(ctx, path, options, true)
}

// TryLock is [Client.Lock] without the wait. If another lock conflicts, the error has the reason LOCKED.
func (c *Client) TryLock(ctx context.Context, path string, options *LockOptions) (*Lock, error) {
	return c.lock(ctx, path, options, false)
}

func (c *Client) lock(ctx context.Context, path string, options *LockOptions, waits bool) (*Lock, error) {
	for {
		lock, err := c.lockFile(ctx, path, options, waits)
		if err != nil {
			return nil, err
		}
		// The former holder may have removed or replaced the file. Its lock would then exclude no later client.
		info, err := c.Stat(ctx, path)
		isUsable := err == nil && proto.Equal(info.message.FileId, lock.fileID) && lock.Err() == nil
		// The caller may be permitted only to write the file.
		if isUsable || errors.Is(err, fs.ErrPermission) {
			return lock, nil
		}
		_ = lock.Unlock()
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
}

// lockFile locks the file that has the path when the wait begins.
func (c *Client) lockFile(ctx context.Context, path string, options *LockOptions, waits bool) (*Lock, error) {
	lease := &lockLease{client: c, path: path, kind: blocktreev1.LockKind_LOCK_KIND_EXCLUSIVE}
	if options != nil && options.Shared {
		lease.kind = blocktreev1.LockKind_LOCK_KIND_SHARED
	}
	if err := lease.acquire(ctx, waits); err != nil {
		closeOpenings(lease.openings)
		err.subject = path
		return nil, err
	}
	lock := &Lock{
		path: path, fileID: lease.openings[0].GetInfo().GetFileId(), token: lease.token, validUntil: lease.validUntil,
		unlocking: make(chan struct{}), unlocked: make(chan struct{}),
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	lock.ctx, lock.cancel = context.WithCancel(c.background)
	go lock.hold(c.background, lease)
	return lock, nil
}

// Token returns the fencing token, which is larger than that of every earlier lock in the same cluster. A service that
// the holder writes to can refuse requests with a smaller token than it has seen.
func (l *Lock) Token() uint64 { return l.token }

// Context returns a context that ends when the lock is lost or released. Use it for the work that needs the lock. If no
// process answers, it ends two seconds before another client can get the lock.
func (l *Lock) Context() context.Context { return l.ctx }

// Err returns an error with the reason FENCED if the lock was lost; otherwise nil.
func (l *Lock) Err() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.checkValidity()
	return l.loss
}

// Unlock releases the lock, and returns [Lock.Err]. If no process answers, the lock expires by itself. Call it for a
// lost lock, too. Further calls do nothing.
func (l *Lock) Unlock() error {
	l.once.Do(func() {
		l.mutex.Lock()
		defer l.mutex.Unlock()
		l.checkValidity()
		l.validUntil = time.Time{}
		l.cancel()
		close(l.unlocking)
	})
	<-l.unlocked
	return l.Err()
}

// hold renews the lease until the lock is lost or released. The context ends when the client is closed.
func (l *Lock) hold(ctx context.Context, lease *lockLease) {
	defer close(l.unlocked)
	for isLast := false; !isLast && l.Err() == nil; {
		pause := time.Until(lease.validUntil) / 4
		if pause > renewalInterval {
			pause = renewalInterval
		}
		// A last renewal finds a recent loss, and moves the lock to a process that can release it.
		isLast = !sleep(l.ctx, pause)
		refusal := lease.renew(ctx)
		l.mutex.Lock()
		if refusal != nil {
			l.lose(refusal.Message)
		} else if !l.validUntil.IsZero() {
			l.validUntil = lease.validUntil
		}
		l.mutex.Unlock()
	}
	// After a loss, the program may still be ending its work. An early release would take that time away.
	select {
	case <-l.unlocking:
		closeOpenings(lease.openings)
	case <-ctx.Done():
	}
}

// checkValidity notices a loss that no process has reported. The caller holds the mutex.
func (l *Lock) checkValidity() {
	switch {
	case l.validUntil.IsZero():
	case l.ctx.Err() != nil:
		l.lose(newClosedError().Message)
	case !time.Now().Before(l.validUntil):
		l.lose("it could not be renewed in time")
	}
}

// lose records the first loss. The caller holds the mutex.
func (l *Lock) lose(cause string) {
	if l.loss == nil {
		l.loss = &Error{
			Code: codes.FailedPrecondition, Reason: reasonFenced, Message: "the lock was lost: " + cause, subject: l.path,
		}
	}
	l.cancel()
}

// sleep waits for a duration, and returns false if the context has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
