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

const (
	// renewalInterval is the time between two renewals of a lock.
	renewalInterval = time.Second
	// pathCheckInterval is the time between two checks that a lock's path still leads to its file.
	pathCheckInterval = 3 * time.Second
)

// LockOptions are the options of a lock.
type LockOptions struct {
	// Shared lets other clients have shared locks at the same time. It needs only permission to read an existing file.
	Shared bool
}

// Lock is an advisory lock on a whole file. The client renews it until Unlock, and moves it to another process if its
// process stops. Several goroutines can use it.
//
// A lock that cannot be renewed in time is lost. The lock of a held file is only suspended then: it is valid again,
// with the same token, if the file survives the outage.
type Lock struct {
	path       string
	fileID     *blocktreev1.FileId
	token      uint64
	isHeldFile bool
	// Ends when the lock is lost or released.
	life context.Context
	end  context.CancelFunc
	// Unlock closes the first channel, and waits for the second.
	unlocking, unlocked chan struct{}
	once                sync.Once
	// Why the release has failed. Set before unlocked is closed.
	releaseFailure error

	mutex sync.Mutex
	// Ends with life, and at each suspension.
	validity context.Context
	suspend  context.CancelFunc
	// Closed when validity is replaced.
	resumed chan struct{}
	// Until when the program can rely on the lock; zero after Unlock.
	validUntil time.Time
	loss       error
}

// Lock waits for a lock on a file, and creates the file if it does not exist. The context limits only the wait. The
// options may be nil.
//
// The lock belongs to the file, not to its name, and a write replaces the file. The lock is then lost within ten
// seconds, during which another client can lock the new file. So lock a file that is never written, or use
// [Client.HoldFile].
func (c *Client) Lock(ctx context.Context, path string, options *LockOptions) (*Lock, error) {
	return c.lock(ctx, path, options, true)
}

// TryLock is [Client.Lock] without the wait. If another lock conflicts, the error has the reason LOCKED.
func (c *Client) TryLock(ctx context.Context, path string, options *LockOptions) (*Lock, error) {
	return c.lock(ctx, path, options, false)
}

func (c *Client) lock(ctx context.Context, path string, options *LockOptions, waits bool) (*Lock, error) {
	kind := blocktreev1.LockKind_LOCK_KIND_EXCLUSIVE
	if options != nil && options.Shared {
		kind = blocktreev1.LockKind_LOCK_KIND_SHARED
	}
	for {
		if lock, err := c.lockFile(ctx, &lockLease{client: c, path: path, kind: kind}, waits); lock != nil || err != nil {
			return lock, err
		}
	}
}

// lockFile gets a lease's lock. It returns neither a lock nor an error if the path no longer leads to the locked file.
func (c *Client) lockFile(ctx context.Context, lease *lockLease, waits bool) (*Lock, error) {
	path := lease.path
	if err := lease.acquire(ctx, waits); err != nil {
		lease.removeHeldFile()
		closeOpenings(lease.openings)
		err.subject = path
		return nil, err
	}
	lock := c.newLock(path, lease)
	// The former holder may have removed or replaced the file. Its lock would then exclude no later client.
	info, err := c.Stat(ctx, path)
	isUsable := err == nil && proto.Equal(info.message.FileId, lock.fileID) && lock.Err() == nil
	// The caller may be permitted only to write the file.
	if isUsable || errors.Is(err, fs.ErrPermission) {
		return lock, nil
	}
	_ = lock.Unlock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return nil, err
}

func (c *Client) newLock(path string, lease *lockLease) *Lock {
	lock := &Lock{
		path: path, fileID: lease.openings[0].GetInfo().GetFileId(), token: lease.token, isHeldFile: lease.heldFile != nil,
		unlocking: make(chan struct{}), unlocked: make(chan struct{}), resumed: make(chan struct{}),
		validUntil: lease.validUntil,
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	lock.life, lock.end = context.WithCancel(c.background)
	lock.validity, lock.suspend = context.WithCancel(lock.life)
	go lock.hold(c.background, lease)
	go lock.watchPath(c)
	return lock
}

// Token returns the fencing token, which is larger than that of every earlier lock on the file. A service that the
// holder writes to can refuse requests with a smaller token than it has seen. To fence changes of files, use
// [Transaction.RequireLock].
func (l *Lock) Token() uint64 { return l.token }

// Context returns a context that ends when the lock is lost, suspended or released. Use it for the work that needs the
// lock. If no process answers, it ends two seconds before another client can get the lock. After a suspension, Context
// returns a new context.
func (l *Lock) Context() context.Context {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.checkValidity()
	return l.validity
}

// IsHeld reports whether the program can rely on the lock now.
func (l *Lock) IsHeld() bool { return l.Context().Err() == nil }

// WaitUntilHeld waits while the lock is suspended, and reports whether it is valid. It returns false if the lock is
// lost or released, or if the context ends.
func (l *Lock) WaitUntilHeld(ctx context.Context) bool {
	for ctx.Err() == nil && l.life.Err() == nil {
		l.mutex.Lock()
		resumed := l.resumed
		l.mutex.Unlock()
		if l.IsHeld() {
			return true
		}
		select {
		case <-resumed:
		case <-l.life.Done():
		case <-ctx.Done():
		}
	}
	return false
}

// Done returns a channel that is closed when the lock is lost or released, but not while it is only suspended.
func (l *Lock) Done() <-chan struct{} { return l.life.Done() }

// Err returns an error with the reason FENCED if the lock was lost, and with PEER_UNREACHABLE while it is suspended;
// otherwise nil.
func (l *Lock) Err() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.checkValidity(); l.loss == nil && l.validity.Err() != nil && !l.validUntil.IsZero() {
		suspension := unreachable("the lock is suspended: " + lateRenewalText)
		suspension.subject = l.path
		return suspension
	}
	return l.loss
}

// Unlock releases the lock, and removes a held file. If it returns nil, the cluster has released the lock. The error
// has the reason FENCED if the lock was lost before, and MayBeDone if no process has confirmed the release within ten
// seconds; the lock then expires by itself. Call Unlock for a lost lock, too. Further calls return the same result.
func (l *Lock) Unlock() error {
	l.once.Do(func() {
		l.mutex.Lock()
		defer l.mutex.Unlock()
		l.checkValidity()
		l.validUntil = time.Time{}
		l.end()
		close(l.unlocking)
	})
	<-l.unlocked
	if loss := l.Err(); loss != nil {
		return loss
	}
	return l.releaseFailure
}

// hold renews the lease until the lock is lost, and releases it after Unlock. The context ends when the client is
// closed.
func (l *Lock) hold(ctx context.Context, lease *lockLease) {
	defer close(l.unlocked)
	for {
		pause := time.Until(lease.validUntil) / 4
		if pause > renewalInterval {
			pause = renewalInterval
		}
		if !sleep(l.life, pause) {
			break
		}
		err := lease.renew(l.life)
		if err != nil && l.isHeldFile {
			l.mutex.Lock()
			l.suspend()
			l.mutex.Unlock()
			err = lease.resume(l.life)
		}
		l.noteRenewal(lease.validUntil, err)
	}
	// After a loss, the program may still be ending its work. An early release would take that time away.
	select {
	case <-l.unlocking:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		l.releaseFailure = newClosedError()
		return
	}
	// The periodic check may not have seen a removal yet.
	if l.isHeldFile && l.Err() == nil && l.isGone(ctx, lease.client) {
		l.noteRelease(newGoneError())
	}
	lease.removeHeldFile()
	if l.Err() == nil {
		l.noteRelease(lease.release(ctx))
	}
	closeOpenings(lease.openings)
}

func (l *Lock) noteRenewal(validUntil time.Time, err *Error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.life.Err() != nil {
		return
	} else if err != nil {
		l.lose(err.Message)
		return
	}
	l.validUntil = validUntil
	if l.validity.Err() != nil && time.Now().Before(validUntil) {
		l.validity, l.suspend = context.WithCancel(l.life)
		close(l.resumed)
		l.resumed = make(chan struct{})
	}
}

func (l *Lock) noteRelease(err *Error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if err != nil && err.Reason == reasonFenced {
		l.lose(err.Message)
	} else if err != nil {
		err.subject = l.path
		l.releaseFailure = err
	}
}

func (l *Lock) watchPath(c *Client) {
	for sleep(l.life, pathCheckInterval) {
		if l.isGone(l.life, c) {
			l.noteRenewal(time.Time{}, newGoneError())
		}
	}
}

// isGone reports whether the path leads to another file, which a second holder could lock. A missing file has no
// holder, but a held file must be visible.
func (l *Lock) isGone(ctx context.Context, c *Client) bool {
	found, err := c.findFile(ctx, l.path)
	if err == nil {
		return !proto.Equal(found, l.fileID)
	}
	hiding := []string{reasonNotFound, reasonNotDirectory, reasonPermissionDenied}
	return l.isHeldFile && contains(hiding, newError(err).Reason)
}

func newGoneError() *Error {
	return &Error{Reason: reasonFenced, Message: "its file was replaced or removed"}
}

// findFile returns the id of the file that a path leads to. Unlike Stat, it does not open a closed client again.
func (c *Client) findFile(ctx context.Context, path string) (id *blocktreev1.FileId, err error) {
	ctx, cancel := context.WithTimeout(ctx, pathCheckInterval)
	defer cancel()
	search := &search{
		client: c, operation: operation{path: path, isRepeatable: true}, cluster: c.route(path), asked: map[*process]bool{},
	}
	err = search.run(ctx, func(a *attempt) error {
		request := &blocktreev1.StatRequest{Path: a.path, Follow: true}
		answer, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Stat(ctx, request)
		if id = answer.GetInfo().GetFileId(); err != nil && newError(err).Code == codes.DeadlineExceeded {
			// A frozen process must not get the next check, too.
			a.cluster.postpone(a.process)
		}
		return err
	})
	return id, err
}

// checkValidity notices a loss or suspension that no process has reported. The caller holds the mutex.
func (l *Lock) checkValidity() {
	switch {
	case l.validUntil.IsZero():
	case l.life.Err() != nil:
		l.lose(newClosedError().Message)
	case time.Now().Before(l.validUntil):
	case l.isHeldFile:
		l.suspend()
	default:
		l.lose(lateRenewalText)
	}
}

// lose records the first loss. The caller holds the mutex.
func (l *Lock) lose(cause string) {
	if l.loss == nil {
		l.loss = &Error{
			Code: codes.FailedPrecondition, Reason: reasonFenced, Message: "the lock was lost: " + cause, subject: l.path,
		}
	}
	l.end()
}

// sleep waits for a duration, and returns false if the context has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
