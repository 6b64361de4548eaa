// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"path"
	"strings"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

const (
	// rereadCountMax is how many earlier paths a read fetches again without first trying to do without them.
	rereadCountMax = 3
	// The limits of ReadFiles. They apply to all reads of a transaction together, which may have to be fetched again.
	snapshotFileCountMax = 1000
	snapshotByteCountMax = 2 << 20
)

// ReadFile returns the content of a file. If the file is absent, the error is [fs.ErrNotExist], and the commit requires
// that it stays absent.
func (t *Transaction) ReadFile(path string) ([]byte, error) {
	snapshot, err := t.ReadFiles(path)
	if err != nil {
		return nil, err
	}
	file, exists := snapshot.Files[path]
	if exists && !file.Info.IsDir() {
		return file.Data, nil
	}
	failure := &Error{Code: codes.NotFound, Reason: reasonNotFound, Message: "the file does not exist"}
	if exists {
		failure = &Error{Code: codes.FailedPrecondition, Reason: reasonIsDirectory, Message: "it is a directory"}
	}
	return nil, failure.setPath(t.directory, path)
}

// ReadFiles is [Client.ReadFiles], as of the same moment as the transaction's earlier reads. If it finds that one of
// their files has changed, it fails with the reason FILE_CHANGED, and so does the commit. It may fetch those files
// again, so one call for all files is fastest. A transaction cannot read a path after a step for that path.
func (t *Transaction) ReadFiles(paths ...string) (*Snapshot, error) {
	isWanted := func(name string) bool {
		return len(filter(paths, func(wanted string) bool { return path.Clean(wanted) == name })) > 0
	}
	if err := t.checkReadable(isWanted); err != nil {
		return nil, err
	}
	snapshot, err := t.readFurther(paths)
	if err != nil {
		return nil, t.explain(err)
	}
	for name := range snapshot.Files {
		if !contains(paths, name) {
			delete(snapshot.Files, name)
		}
	}
	return snapshot, nil
}

// ReadAllFiles is [Transaction.ReadFiles] for all regular files directly in the directory. The directory and each file
// become a check.
func (t *Transaction) ReadAllFiles() (*Snapshot, error) {
	if err := t.checkReadable(func(name string) bool { return path.Dir(name) == baseDirectory }); err != nil {
		return nil, err
	}
	snapshot, err := t.client.ReadAllFiles(t.ctx, t.directory)
	if err != nil {
		return nil, t.explain(err)
	} else if snapshot.DirectoryToken == "" {
		return nil, &Error{
			Code: codes.PermissionDenied, Reason: reasonPermissionDenied, subject: t.directory,
			Message: "the directory hides names from the caller: read its files by name",
		}
	}
	paths, isFirst := []string{baseDirectory}, len(t.reads.paths) == 0
	for name := range snapshot.Files {
		paths = append(paths, name)
	}
	if err = t.note(paths, snapshot); err == nil && !isFirst {
		// The earlier reads may include files that this snapshot lacks.
		_, err = t.reread(nil)
	}
	if err != nil {
		return nil, err
	}
	return snapshot, nil
}

// checkReadable fails if the transaction has ended, or has a step for a path that the caller wants to read.
func (t *Transaction) checkReadable(isWanted func(cleanPath string) bool) error {
	t.checkOpen()
	for _, step := range t.steps {
		for _, changed := range []string{step.Path, step.GetRenameTo()} {
			if changed != "" && isWanted(path.Clean(changed)) {
				t.fail(newInvalidError("the transaction changes this file: read it first").setPath(t.directory, changed))
			}
		}
	}
	if t.failure != nil {
		return t.failure
	}
	return nil
}

// readFurther reads paths as of the same moment as the earlier ones, and fetches those again only if necessary.
func (t *Transaction) readFurther(paths []string) (*Snapshot, error) {
	if t.reads.mayExtend(paths) {
		snapshot, err := t.client.ReadFiles(t.ctx, t.directory, paths...)
		if err != nil {
			return nil, err
		} else if t.reads.isExtendedBy(snapshot) {
			return snapshot, t.note(paths, snapshot)
		}
		t.reads.hasMissed = true
	}
	return t.reread(paths)
}

// reread reads all earlier paths together with further ones, and fails if an earlier one has changed.
func (t *Transaction) reread(further []string) (*Snapshot, error) {
	paths := append(filter(t.reads.paths, func(name string) bool { return !contains(further, name) }), further...)
	snapshot, err := t.client.ReadFiles(t.ctx, t.directory, paths...)
	if err != nil {
		return nil, err
	}
	t.reads.directoryToken = snapshot.DirectoryToken
	return snapshot, t.note(paths, snapshot)
}

// note adds paths to the reads, and records a conflict if an earlier read has seen another state of one.
func (t *Transaction) note(paths []string, snapshot *Snapshot) error {
	for _, name := range paths {
		if !t.reads.add(name, snapshot) {
			conflict := &Error{
				Code: codes.FailedPrecondition, Reason: reasonFileChanged, Message: "the file has changed since it was read",
			}
			t.fail(conflict.setPath(t.directory, name))
			t.hasConflict = true
			return conflict
		}
	}
	return nil
}

// explain returns the conflict that has caused a read's error, or else that error.
func (t *Transaction) explain(err error) error {
	if t.findConflict(newError(err)); t.hasConflict {
		return t.failure
	}
	return err
}

// findConflict records a conflict if a request was refused, and the reads are outdated. They may have led the program
// to a request that makes no sense any more.
func (t *Transaction) findConflict(refusal *Error) {
	isSettled := refusal.isRefusal() && !refusal.MayBeDone
	if isSettled && refusal.Reason != reasonFenced && !t.hasConflict && len(t.reads.paths) > 0 {
		_, _ = t.reread(nil)
	}
}

// A readSet has the state in which a transaction has seen each path.
type readSet struct {
	// In the order of their first reads.
	paths []string
	// The content tokens; nil for an absent file.
	tokens    map[string]*string
	byteCount int
	// The directory's token at the last moment when all paths were read together; empty if it is unknown.
	directoryToken string
	// Whether a read without the earlier paths was in vain. So a busy directory costs only one more call.
	hasMissed bool
}

// mayExtend reports whether it is worth reading further paths without the earlier ones. The directory's token says
// nothing about subdirectories.
func (s *readSet) mayExtend(paths []string) bool {
	return !s.hasMissed && s.directoryToken != "" && !strings.Contains(strings.Join(paths, ""), "/") &&
		len(s.paths) > rereadCountMax && len(s.paths)+len(paths) <= snapshotFileCountMax
}

// isExtendedBy reports whether the files of a later snapshot were the same at the moment of the earlier reads: no name
// has changed, and each file still has its first version.
func (s *readSet) isExtendedBy(snapshot *Snapshot) bool {
	byteCount := s.byteCount
	for _, file := range snapshot.Files {
		if byteCount += len(file.Data); file.Info.message.Version != 1 {
			return false
		}
	}
	return snapshot.DirectoryToken == s.directoryToken && byteCount <= snapshotByteCountMax
}

// add records the state of a path in a snapshot. It returns false if the path had another state before.
func (s *readSet) add(path string, snapshot *Snapshot) bool {
	var token *string
	if path == baseDirectory {
		token = proto.String(snapshot.DirectoryToken)
	} else if file, exists := snapshot.Files[path]; exists {
		token = proto.String(file.Info.ContentToken())
	}
	if former, isKnown := s.tokens[path]; isKnown {
		return former == nil && token == nil || former != nil && token != nil && *former == *token
	}
	if s.tokens == nil {
		s.tokens = map[string]*string{}
	}
	s.paths, s.tokens[path] = append(s.paths, path), token
	s.byteCount += len(snapshot.Files[path].Data)
	return true
}

// checks returns one check for each path, in their order.
func (s *readSet) checks() (checks []*blocktreev1.Check) {
	for _, path := range s.paths {
		if token := s.tokens[path]; token != nil {
			checks = append(checks, tokenCheck(path, *token))
		} else {
			checks = append(checks, existenceCheck(path, false))
		}
	}
	return checks
}
