// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"sync"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

const (
	// leaseMargin is how long before the end of its lease a lock counts as lost.
	leaseMargin = 2 * time.Second
	// leaseCallTimeout is how long a process may take before the client moves the lock to another one.
	leaseCallTimeout = 2 * time.Second
	// lockWait is the wait for a conflicting lock in one call. It shortens the first lease, which begins with the call.
	lockWait = 2 * time.Second
	// lockRetryPause lies between two attempts to find a process for a lock.
	lockRetryPause = 100 * time.Millisecond
	// releaseTimeout is how long an unlock looks for a process that confirms it.
	releaseTimeout = 10 * time.Second
	// openingCountMax is how many openings that may have a lock are remembered.
	openingCountMax = 8

	lateRenewalText = "it could not be renewed in time"
)

// A lockLease makes the calls that get a lock and keep it. One goroutine uses it at a time.
type lockLease struct {
	client  *Client
	path    string
	kind    blocktreev1.LockKind
	cluster *cluster
	// The held file as it was created; nil for the lock of an ordinary file.
	heldFile *blocktreev1.FileInfo
	// The openings that may have the lock, oldest first. After lost answers there are several, and closing any of them
	// could release the lock.
	openings   []*opening
	token      uint64
	validUntil time.Time
}

// An opening is a file that is open at one process.
type opening struct {
	*blocktreev1.OpenFileResponse
	process *process
}

func (o *opening) files(class callClass) blocktreev1.FilesystemServiceClient {
	return blocktreev1.NewFilesystemServiceClient(o.process.connection(class))
}

// keep renews the opening, and returns its state.
func (o *opening) keep(ctx context.Context) (*blocktreev1.KeptFile, *Error) {
	ctx, cancel := context.WithTimeout(ctx, leaseCallTimeout)
	defer cancel()
	answer, err := o.files(leaseCall).KeepFiles(ctx, &blocktreev1.KeepFilesRequest{OpenFiles: []string{o.OpenFile}})
	if err != nil {
		return nil, newError(err)
	} else if len(answer.Files) != 1 {
		return nil, malformed("files")
	}
	return answer.Files[0], nil
}

// unlock releases the opening's lock, and reports whether its process had given the lock up before.
func (o *opening) unlock(ctx context.Context) (bool, *Error) {
	ctx, cancel := context.WithTimeout(ctx, leaseCallTimeout)
	defer cancel()
	request := &blocktreev1.LockFileRequest{OpenFile: o.OpenFile, Kind: blocktreev1.LockKind_LOCK_KIND_NONE}
	answer, err := o.files(leaseCall).LockFile(ctx, request)
	if err != nil {
		return false, newError(err)
	}
	return answer.WereLost, nil
}

// acquire opens the file and gets the lock, at another process if the first one stops.
func (l *lockLease) acquire(ctx context.Context, waits bool) *Error {
	_, isLimited := ctx.Deadline()
	for end := time.Now().Add(patience); ; {
		isExclusive := l.kind == blocktreev1.LockKind_LOCK_KIND_EXCLUSIVE
		file, err := l.open(ctx, isExclusive && l.heldFile == nil)
		if err != nil && err.Reason == reasonNotFound && !isExclusive {
			file, err = l.open(ctx, true)
		}
		if err != nil {
			return err
		}
		// An earlier opening may have got the lock without its answer arriving.
		if err = l.takeOver(ctx, file); err != nil && err.Reason == reasonFenced {
			l.keepOnly(file)
			err = l.request(ctx, file, 0, nil)
		}
		// A grant that took longer than its lease is requested again.
		for err == nil && time.Until(l.validUntil) < renewalInterval || err != nil && err.Reason == reasonLocked && waits {
			conflict := err
			end = time.Now().Add(patience)
			err = l.request(ctx, file, lockWait, nil)
			if err != nil && conflict != nil && (ctx.Err() != nil || err.Code == codes.DeadlineExceeded) {
				conflict.Code = err.Code
				// Another error may have arrived just before the context ended.
				if ctx.Err() != nil {
					conflict.Code = newError(ctx.Err()).Code
				}
				return conflict
			}
		}
		if err == nil || !mayMeanProcessLoss(err) || !isLimited && time.Now().After(end) {
			return err
		}
		if !sleep(ctx, lockRetryPause) {
			return newError(ctx.Err())
		}
	}
}

// open opens the file by its path, or the held file by its id.
func (l *lockLease) open(ctx context.Context, creates bool) (*opening, *Error) {
	file := &opening{}
	// A retry needs no id: it opens the same file, and the unused opening expires.
	operation := operation{path: l.path, isChange: creates, isRepeatable: true}
	err := l.client.perform(ctx, operation, func(a *attempt) (err error) {
		l.path, l.cluster, file.process = a.path, a.cluster, a.process
		request := &blocktreev1.OpenFileRequest{Path: a.path, Writes: creates, Creates: creates}
		if l.heldFile != nil {
			request.Writes, request.Known = true, &blocktreev1.KnownFile{FileId: l.heldFile.FileId}
		}
		file.OpenFileResponse, err = file.files(shortCall).OpenFile(ctx, request)
		return err
	})
	if err != nil {
		return nil, newError(err)
	}
	return file, nil
}

// request asks for the lock once.
func (l *lockLease) request(ctx context.Context, file *opening, wait time.Duration, formerHolder []byte) *Error {
	class := leaseCall
	if wait > 0 {
		class = longCall
	}
	sent := time.Now()
	answer, err := file.files(class).LockFile(ctx, &blocktreev1.LockFileRequest{
		OpenFile: file.OpenFile, Kind: l.kind, WaitMs: uint32(wait.Milliseconds()), FormerHolder: formerHolder,
	})
	if err != nil {
		return newError(err)
	}
	file.Holder, l.token = answer.Holder, answer.Token
	l.extend(sent, answer.LeaseMs)
	return nil
}

func (l *lockLease) extend(sent time.Time, milliseconds uint32) {
	l.validUntil = sent.Add(time.Duration(milliseconds)*time.Millisecond - leaseMargin)
}

// takeOver moves the lock to a new opening. The error has the reason FENCED if no earlier opening has the lock.
func (l *lockLease) takeOver(ctx context.Context, file *opening) *Error {
	if len(l.openings) == openingCountMax {
		// The first opening is the most likely holder.
		l.openings = append(l.openings[:1], l.openings[2:]...)
	}
	formers := l.openings
	l.openings = append(l.openings, file)
	// Oldest first, because a delayed request can only move the lock to a newer opening.
	for _, former := range formers {
		err := l.request(ctx, file, 0, former.Holder)
		if err == nil {
			l.keepOnly(file)
		}
		if err == nil || err.Reason != reasonFenced && err.Reason != reasonInvalidRequest {
			return err
		}
	}
	return newFencedError()
}

// keepOnly closes all openings before the newest one. It does not wait, because their processes may be gone.
func (l *lockLease) keepOnly(newest *opening) {
	go closeOpenings(l.openings[:len(l.openings)-1])
	l.openings = []*opening{newest}
}

// renew extends the lease, at another process if necessary. If none answers, it fails when the lease is no longer
// valid.
func (l *lockLease) renew(ctx context.Context) *Error {
	ctx, cancel := context.WithDeadline(ctx, l.validUntil)
	defer cancel()
	if err := l.keep(ctx); err == nil || !mayMeanProcessLoss(err) {
		return err
	}
	return l.moveAnywhere(ctx)
}

// resume gets the lock of a held file back after its lease has ended, however long no process answers. A new leader
// starts all leases again, so the cluster may still have the lock.
func (l *lockLease) resume(ctx context.Context) *Error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The former opening would release the lock when it expires.
	go func(former *opening) {
		for sleep(ctx, renewalInterval) {
			_, _ = former.keep(ctx)
		}
	}(l.openings[0])
	return l.moveAnywhere(ctx)
}

// moveAnywhere asks one process after the other to take the lock over, until one does or refuses, or the context ends.
func (l *lockLease) moveAnywhere(ctx context.Context) *Error {
	asked := map[*process]bool{l.openings[0].process: true}
	for sleep(ctx, lockRetryPause) {
		next := l.cluster.unasked(asked)
		if len(next) == 0 {
			asked = make(map[*process]bool)
			continue
		}
		asked[next[0]] = true
		if err := l.move(ctx, next[0]); err == nil || !mayMeanProcessLoss(err) && ctx.Err() == nil {
			return err
		}
	}
	return unreachable(lateRenewalText)
}

// release ends the lock. It succeeds only if the cluster has confirmed that, which closing an opening does not show.
// The error has the reason FENCED if the lock was lost before.
func (l *lockLease) release(ctx context.Context) *Error {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	// Whether an unlock without an answer may have ended the lock.
	isUncertain := false
	for {
		// During a takeover, a process would report success for an opening that no longer has the lock.
		if len(l.openings) == 1 {
			wasLost, err := l.openings[0].unlock(ctx)
			if err == nil && !wasLost {
				return nil
			} else if err == nil && !isUncertain {
				return newFencedError()
			}
			isUncertain = isUncertain || err != nil && err.isOutcomeUnknown()
		}
		err := l.moveAnywhere(ctx)
		if err == nil {
			continue
		} else if err.Reason != reasonFenced && err.Reason != reasonNotFound {
			err.Message, err.MayBeDone = "no node has confirmed the unlock; the lock will expire", true
			return err
		} else if isUncertain {
			return nil
		}
		return newFencedError()
	}
}

// keep extends the lease at the process that has the lock.
func (l *lockLease) keep(ctx context.Context) *Error {
	file, sent := l.openings[0], time.Now()
	kept, err := file.keep(ctx)
	if err != nil {
		return err
	}
	if kept.LeaseMs > 0 && kept.HasLostLocks {
		return newFencedError()
	}
	// A process without contact to the leader still answers, but its lease runs out.
	if time.Duration(kept.LeaseMs)*time.Millisecond < leaseMargin+leaseCallTimeout+renewalInterval {
		return &Error{Code: codes.Unavailable, Message: "the node no longer renews the lock"}
	}
	if len(kept.Proof) > 0 {
		file.Proof = kept.Proof
	}
	l.extend(sent, kept.LeaseMs)
	return nil
}

// move opens the file at a process, and takes the lock over there. The file may have another name by now.
func (l *lockLease) move(ctx context.Context, process *process) *Error {
	ctx, cancel := context.WithTimeout(ctx, leaseCallTimeout)
	defer cancel()
	former, file := l.openings[0], &opening{process: process}
	var err error
	file.OpenFileResponse, err = file.files(leaseCall).OpenFile(ctx, &blocktreev1.OpenFileRequest{
		Path: l.path, Writes: l.kind == blocktreev1.LockKind_LOCK_KIND_EXCLUSIVE,
		Known: &blocktreev1.KnownFile{FileId: former.GetInfo().GetFileId()}, Proof: former.Proof,
	})
	if err != nil {
		return newError(err)
	}
	return l.takeOver(ctx, file)
}

// closeOpenings releases the locks of openings. Errors do not matter, because an opening expires by itself.
func closeOpenings(openings []*opening) {
	ctx, cancel := context.WithTimeout(context.Background(), leaseCallTimeout)
	defer cancel()
	var group sync.WaitGroup
	for _, file := range openings {
		group.Add(1)
		go func(file *opening) {
			defer group.Done()
			_, _ = file.files(leaseCall).CloseFiles(ctx, &blocktreev1.CloseFilesRequest{OpenFiles: []string{file.OpenFile}})
		}(file)
	}
	group.Wait()
}

// mayMeanProcessLoss reports whether another opening of the file may succeed.
func mayMeanProcessLoss(err *Error) bool {
	return err.isTransient() || err.isUndone() || err.Code == codes.DeadlineExceeded || err.Reason == reasonNoSuchActor
}

func newFencedError() *Error {
	return &Error{Code: codes.FailedPrecondition, Reason: reasonFenced, Message: "the cluster has released it"}
}
