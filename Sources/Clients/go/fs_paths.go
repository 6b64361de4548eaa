// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"path"
	"strings"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

// followedLinkCountMax limits the symbolic links in one path.
const followedLinkCountMax = 40

var errLinkLeadsOut = &Error{
	Code: codes.PermissionDenied, Reason: reasonPermissionDenied, Message: "a symbolic link leads out of the directory",
}

// A place is where a name of a [treeFS] leads.
type place struct {
	path string
	// Nil in a tree of the whole domain, which no link can leave.
	info *blocktreev1.FileInfo
}

// known selects the file that was found, even if its path leads elsewhere by now.
func (p place) known() *blocktreev1.KnownFile {
	if p.info == nil {
		return nil
	}
	return &blocktreev1.KnownFile{FileId: p.info.FileId}
}

// holds reports whether a file that was opened by the place's path is the one that was found.
func (p place) holds(file *File) bool {
	found, opened := p.info.GetFileId(), file.info.message.GetFileId()
	return p.info == nil || found.GetGeneration() == opened.GetGeneration() && found.GetInode() == opened.GetInode()
}

// resolve follows symbolic links itself, because a node would follow them anywhere. Each request names its directory by
// id, so a writer cannot swap a directory for a link meanwhile.
func (t *treeFS) resolve(ctx context.Context, name string, followsLast bool) (place, error) {
	if t.directory == "/" {
		return place{path: path.Join("/", name)}, nil
	}
	top, err := t.client.Stat(ctx, t.directory)
	if err != nil {
		return place{}, err
	}
	way, names, linkCount := []place{{t.directory, top.message}}, strings.Split(name, "/"), 0
	for len(names) > 0 {
		directory, next := way[len(way)-1], names[0]
		names = names[1:]
		switch {
		case next == "" || next == ".":
			continue
		case next == ".." && len(way) == 1:
			return place{}, errLinkLeadsOut
		case directory.info.Type != blocktreev1.FileType_FILE_TYPE_DIRECTORY:
			return place{}, &Error{Code: codes.FailedPrecondition, Reason: reasonNotDirectory, Message: "not a directory"}
		case next == "..":
			way = way[:len(way)-1]
			continue
		}
		found, target, err := t.lookUp(ctx, directory, next, followsLast || len(names) > 0)
		if err != nil {
			return place{}, err
		} else if target == "" {
			way = append(way, found)
			continue
		}
		if linkCount++; linkCount > followedLinkCountMax {
			return place{}, &Error{Code: codes.FailedPrecondition, Reason: reasonLoop, Message: "too many symbolic links"}
		}
		if path.IsAbs(target) {
			if !isWithin(target, t.directory) {
				return place{}, errLinkLeadsOut
			}
			way, target = way[:1], target[len(t.directory):]
		}
		names = append(strings.Split(target, "/"), names...)
	}
	return way[len(way)-1], nil
}

// lookUp finds a name in a directory. If it is a symbolic link, readsLink asks for its target.
func (t *treeFS) lookUp(
	ctx context.Context, directory place, name string, readsLink bool,
) (found place, target string, err error) {
	found.path = path.Join(directory.path, name)
	known := &blocktreev1.KnownFile{FileId: directory.info.FileId, Name: name}
	answer, err := t.client.files().Stat(ctx, &blocktreev1.StatRequest{Path: found.path, Known: known})
	if err != nil {
		return found, "", err
	} else if found.info = answer.Info; found.info == nil {
		return found, "", malformed("info")
	} else if !readsLink || found.info.Type != blocktreev1.FileType_FILE_TYPE_SYMBOLIC_LINK {
		return found, "", nil
	}
	link, err := t.client.files().ReadSymbolicLink(
		ctx, &blocktreev1.ReadSymbolicLinkRequest{Path: found.path, Known: known})
	if err == nil && link.Target == "" {
		err = malformed("target")
	}
	return found, link.GetTarget(), err
}
