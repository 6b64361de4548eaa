// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

const (
	// newFileLockWait is the wait for the lock of a new held file, on which a candidate may have a shared lock.
	newFileLockWait = 5 * time.Second
	// candidatePause keeps a candidate from spinning on a held file that it cannot read, or whose holder is gone.
	candidatePause = 200 * time.Millisecond
)

// HoldFile creates a held file with at most 64 KiB of content, and locks it. The file exists only until Unlock, or
// until about ten seconds after the program has died. So other programs can read and watch it as an entry in a
// registry, or as the address of a leader. It cannot be renamed or replaced, and never goes to the trash.
//
// If another program holds the name, HoldFile waits. The context limits only that wait. If an ordinary file has the
// name, the error is [fs.ErrExist]. An outage only suspends the [Lock].
func (c *Client) HoldFile(ctx context.Context, path string, content []byte) (*Lock, error) {
	return c.holdFile(ctx, path, content, true)
}

// TryHoldFile is [Client.HoldFile] without the wait. If another program holds the name, the error has the reason
// LOCKED.
func (c *Client) TryHoldFile(ctx context.Context, path string, content []byte) (*Lock, error) {
	return c.holdFile(ctx, path, content, false)
}

func (c *Client) holdFile(ctx context.Context, path string, content []byte, waits bool) (*Lock, error) {
	conflict := &Error{
		Code: codes.FailedPrecondition, Reason: reasonLocked, Message: "another program holds the file", subject: path,
	}
	// The last held file of another program.
	var awaited *blocktreev1.FileId
	for {
		lock, err := c.createHeldFile(ctx, path, content)
		var other *blocktreev1.FileId
		if errors.Is(err, fs.ErrExist) {
			other, err = c.findHeldFile(ctx, path, err)
		}
		if awaited != nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)) {
			conflict.Code = newError(err).Code
			return nil, conflict
		} else if lock != nil || err != nil {
			return lock, err
		} else if other == nil {
			continue
		} else if !waits {
			return nil, conflict
		}
		c.awaitHolder(ctx, path)
		if proto.Equal(other, awaited) {
			sleep(ctx, candidatePause)
		}
		awaited = other
	}
}

// createHeldFile returns neither a lock nor an error if the new file was lost before it was locked.
func (c *Client) createHeldFile(ctx context.Context, path string, content []byte) (*Lock, error) {
	header := &blocktreev1.WriteHeader{Path: path, WriteMode: blocktreev1.WriteMode_WRITE_MODE_CREATE, IsHeld: true}
	created, err := c.upload(ctx, header, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, newFileLockWait)
	defer cancel()
	lease := &lockLease{client: c, path: path, kind: blocktreev1.LockKind_LOCK_KIND_EXCLUSIVE, heldFile: created.message}
	lock, err := c.lockFile(limited, lease, true)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, context.DeadlineExceeded) {
		return nil, nil
	}
	return lock, err
}

// findHeldFile returns the id of the held file that has a name; nil if the name is free. For any other file it returns
// the refusal of the creation.
func (c *Client) findHeldFile(ctx context.Context, path string, refusal error) (*blocktreev1.FileId, error) {
	answer, err := c.files().Stat(ctx, &blocktreev1.StatRequest{Path: path})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	} else if !answer.GetInfo().GetIsHeld() {
		return nil, refusal
	}
	return answer.Info.FileId, nil
}

// awaitHolder waits a while for the end of a held file's lock. Errors do not matter: the next creation reports them. A
// candidate never removes the file, because it could remove that of a new holder. The cluster's leader does that.
func (c *Client) awaitHolder(ctx context.Context, path string) {
	lease := &lockLease{client: c, path: path, kind: blocktreev1.LockKind_LOCK_KIND_SHARED}
	if file, err := lease.open(ctx, false); err == nil {
		_ = lease.request(ctx, file, lockWait, nil)
		closeOpenings([]*opening{file})
	}
}

// removeHeldFile removes the lease's held file, if it has one. After an error, the cluster's leader removes it.
func (l *lockLease) removeHeldFile() {
	if l.heldFile == nil {
		return
	}
	l.client.mutex.Lock()
	ctx, cancel := context.WithTimeout(l.client.background, leaseCallTimeout)
	l.client.mutex.Unlock()
	defer cancel()
	// The call would open a closed client again.
	if ctx.Err() == nil {
		_, _ = l.client.files().Remove(ctx, &blocktreev1.RemoveRequest{
			Path: l.path, Known: &blocktreev1.KnownFile{FileId: l.heldFile.FileId},
		})
	}
}
