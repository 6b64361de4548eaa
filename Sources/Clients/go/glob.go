// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"errors"
	"io/fs"
)

// Glob implements [fs.GlobFS]. Without it, [fs.Glob] would take a directory that cannot be read for an empty one.
func (t *treeFS) Glob(pattern string) ([]string, error) {
	tree := &checkedFS{FS: t}
	matches, err := fs.Glob(tree, pattern)
	if err != nil {
		return nil, err
	}
	return matches, tree.failure
}

// A checkedFS records the first error that leaves open whether a file exists, and makes no calls after it.
type checkedFS struct {
	fs.FS
	failure error
}

func (c *checkedFS) ReadDir(name string) ([]fs.DirEntry, error) { return checked(c, fs.ReadDir, name) }

func (c *checkedFS) Stat(name string) (fs.FileInfo, error) { return checked(c, fs.Stat, name) }

func checked[T any](c *checkedFS, read func(fs.FS, string) (T, error), name string) (result T, err error) {
	if c.failure != nil {
		return result, c.failure
	}
	if result, err = read(c.FS, name); err != nil && !leadsNowhere(err) {
		c.failure = err
	}
	return result, err
}

func leadsNowhere(err error) bool {
	reason := newError(err).Reason
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) || reason == reasonNotDirectory ||
		reason == reasonLoop || errors.Is(err, errLinkLeadsOut)
}
