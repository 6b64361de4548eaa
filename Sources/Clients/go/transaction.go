// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io/fs"
	"math/rand"
	"path"
	"strings"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/protobuf/proto"
)

// The pause after a conflict is random, up to a limit that doubles from conflictPauseMin to conflictPauseMax.
const (
	conflictPauseMin = 4 * time.Millisecond
	conflictPauseMax = 250 * time.Millisecond
)

// Transaction collects checks and changes, which [Transaction.Commit] applies all together or not at all. Its paths are
// relative to one directory, and cannot have ".." or symbolic links. Only one goroutine may use it at a time.
//
// All reads of a transaction see the same moment, and each file that it reads becomes a check. A transaction has at
// most 64 checks, and 32 steps with 1 MiB together. Two steps cannot use the same name.
type Transaction struct {
	client      *Client
	ctx         context.Context
	directory   string
	isPermanent bool

	reads  readSet
	checks []*blocktreev1.Check
	steps  []*blocktreev1.Step

	isCommitted bool
	tokens      []string
	// The first error that rules out a commit.
	failure *Error
	// Whether failure is due to outdated reads, and nothing was changed.
	hasConflict bool
}

// Step is a change in a transaction.
type Step struct{ message *blocktreev1.Step }

// Mode sets the permission bits of a new file or directory, instead of 0644 or 0755. A replaced file keeps its own.
func (s Step) Mode(mode fs.FileMode) { s.message.Mode = proto.Uint32(uint32(mode.Perm())) }

// Transact runs a function with a new transaction, and commits the transaction unless the function returns an error.
//
//	err := client.Transact(ctx, "/jobs", func(tx *blocktree.Transaction) error {
//		job, err := tx.ReadFile("new/7")
//		if err != nil {
//			return err
//		}
//		tx.Remove("new/7")
//		tx.WriteFile("done/7", bytes.ToUpper(job))
//		return nil
//	})
//
// If another client changes a file that the function has read, Transact runs the function again, whatever it has
// returned. So the function must be safe to repeat. Transact returns the last conflict when the context ends, or after
// half a minute if the context has no deadline. It does not retry because of a failed Require, or after an error with
// MayBeDone.
func (c *Client) Transact(ctx context.Context, directory string, function func(*Transaction) error) error {
	return c.With().Transact(ctx, directory, function)
}

// Begin returns an empty transaction, for one attempt. A transaction that is never committed needs no cleanup.
func (c *Client) Begin(ctx context.Context, directory string) *Transaction {
	return c.With().Begin(ctx, directory)
}

// Transact is [Client.Transact] with the editor's options.
func (e *Editor) Transact(ctx context.Context, directory string, function func(*Transaction) error) error {
	_, isLimited := ctx.Deadline()
	end := time.Now().Add(patience)
	for pause := conflictPauseMin; ; pause *= 2 {
		transaction := e.Begin(ctx, directory)
		err := function(transaction)
		if err == nil {
			_, err = transaction.Commit()
		}
		if !transaction.hasConflict {
			return err
		}
		conflict := transaction.failure
		if !isLimited && time.Now().After(end) {
			return conflict
		}
		if pause > conflictPauseMax {
			pause = conflictPauseMax
		}
		if !sleep(ctx, time.Duration(rand.Int63n(int64(pause)))) {
			conflict.Code = newError(ctx.Err()).Code
			return conflict
		}
	}
}

// Begin is [Client.Begin] with the editor's options.
func (e *Editor) Begin(ctx context.Context, directory string) *Transaction {
	transaction := &Transaction{client: e.client, ctx: ctx, directory: directory, isPermanent: e.isPermanent}
	if e.isConditional {
		transaction.fail(newInvalidError("a transaction does not support IfUnchanged: call its RequireUnchanged"))
	}
	return transaction
}

// RequireUnchanged requires that a file still has the content that info describes, or the commit fails with the reason
// FILE_CHANGED. With a nil info, it is [Transaction.RequireAbsent].
func (t *Transaction) RequireUnchanged(path string, info *FileInfo) {
	if info == nil {
		t.RequireAbsent(path)
	} else {
		t.RequireToken(path, info.ContentToken())
	}
}

// RequireToken is [Transaction.RequireUnchanged] for a saved content token. The path "." is the directory itself.
func (t *Transaction) RequireToken(path string, token string) {
	if token == "" {
		t.fail(newInvalidError("the content token is empty: get it from ReadFiles"))
	}
	t.addCheck(tokenCheck(path, token))
}

// RequireExists requires that a name exists, or the commit fails with [fs.ErrNotExist].
func (t *Transaction) RequireExists(path string) { t.addCheck(existenceCheck(path, true)) }

// RequireAbsent requires that a name does not exist, or the commit fails with [fs.ErrExist].
func (t *Transaction) RequireAbsent(path string) { t.addCheck(existenceCheck(path, false)) }

// RequireLock requires that the cluster still has an exclusive lock, or the commit fails with the reason FENCED. The
// lock's path must be below the transaction's directory.
func (t *Transaction) RequireLock(lock *Lock) {
	directory, file := path.Clean(t.directory), path.Clean(lock.path)
	if !isBelow(file, directory) {
		t.fail(newInvalidError("the lock " + file + " is not below " + directory + ": use a directory above both"))
		return
	}
	t.RequireLockToken(strings.TrimPrefix(file[len(directory):], "/"), lock.token)
}

// RequireLockToken is [Transaction.RequireLock] for the [Lock.Token] of any program's lock.
func (t *Transaction) RequireLockToken(path string, token uint64) {
	t.addCheck(&blocktreev1.Check{Path: path, Condition: &blocktreev1.Check_LockToken{LockToken: token}})
}

// WriteFile creates or replaces a file.
func (t *Transaction) WriteFile(path string, data []byte) Step {
	return t.addStep(&blocktreev1.Step{Path: path, Change: &blocktreev1.Step_Write{Write: append([]byte{}, data...)}})
}

// Mkdir makes a directory. Other steps of the transaction cannot use it.
func (t *Transaction) Mkdir(path string) Step {
	return t.addStep(&blocktreev1.Step{Path: path, Change: &blocktreev1.Step_MakeDirectory{MakeDirectory: true}})
}

// Remove removes a file, a symbolic link or an empty directory.
func (t *Transaction) Remove(path string) {
	t.addStep(&blocktreev1.Step{Path: path, Change: &blocktreev1.Step_Remove{Remove: true}})
}

// Rename gives a file another path, and replaces a file there.
func (t *Transaction) Rename(from string, to string) {
	t.addStep(&blocktreev1.Step{Path: from, Change: &blocktreev1.Step_RenameTo{RenameTo: to}})
}

// Commit applies the steps if all checks hold, and returns the new content token of each step; that of a removal is
// empty. After a lost response it retries without applying the steps twice, and the tokens then match no file.
//
// [Error.Path] names the file of a failed check or step. Commit also reports earlier misuse, and a read's conflict.
// Further calls return the same result. A transaction that has only read sends nothing.
func (t *Transaction) Commit() ([]string, error) {
	if t.failure == nil && !t.isCommitted && len(t.checks)+len(t.steps) > 0 {
		t.send()
	}
	t.isCommitted = true
	if t.failure != nil {
		return nil, t.failure
	}
	return t.tokens, nil
}

func (t *Transaction) send() {
	checks := append(t.reads.checks(), t.checks...)
	request := &blocktreev1.TransactRequest{
		Directory: t.directory, Checks: checks, Steps: t.steps, Permanent: t.isPermanent,
	}
	answer, err := t.client.files().Transact(t.ctx, request)
	if err == nil {
		t.tokens = answer.ContentTokens
		return
	}
	failure := newError(err)
	check, isCheck := failure.index("check", len(checks))
	if isCheck {
		failure.setPath(t.directory, checks[check].Path)
	} else if step, isStep := failure.index("step", len(t.steps)); isStep {
		failure.setPath(t.directory, t.steps[step].Path)
	}
	isFalse := contains([]string{reasonFileChanged, reasonAlreadyExists, reasonNotFound}, failure.Reason)
	if isCheck && check < len(t.reads.paths) && isFalse && !failure.MayBeDone {
		t.hasConflict = true
	} else {
		t.findConflict(failure)
	}
	t.fail(failure)
}

func (t *Transaction) addCheck(check *blocktreev1.Check) {
	t.checkOpen()
	t.checks = append(t.checks, check)
}

func (t *Transaction) addStep(step *blocktreev1.Step) Step {
	t.checkOpen()
	t.steps = append(t.steps, step)
	return Step{step}
}

func (t *Transaction) checkOpen() {
	if t.isCommitted {
		misuse := newInvalidError("the transaction is committed: begin another one")
		misuse.MayBeDone = true
		t.fail(misuse)
	}
}

func (t *Transaction) fail(failure *Error) {
	if t.failure == nil {
		t.failure = failure
	}
}

func tokenCheck(path string, token string) *blocktreev1.Check {
	return &blocktreev1.Check{Path: path, Condition: &blocktreev1.Check_ContentToken{ContentToken: token}}
}

func existenceCheck(path string, exists bool) *blocktreev1.Check {
	return &blocktreev1.Check{Path: path, Condition: &blocktreev1.Check_Exists{Exists: exists}}
}
