// SPDX-License-Identifier: Apache-2.0

//go:build unix

package blocktree

import (
	"os"
	"syscall"
)

// isOwnWritableFolder also checks the mode and the owner, which would not stop root.
func isOwnWritableFolder(folder string) bool {
	const writeAccess = 2
	var status syscall.Stat_t
	return syscall.Stat(folder, &status) == nil && int(status.Uid) == os.Geteuid() && status.Mode&0o200 != 0 &&
		syscall.Access(folder, writeAccess) == nil
}
