// SPDX-License-Identifier: Apache-2.0

//go:build unix

package blocktree

import (
	"os"
	"syscall"
	"time"
)

// isOwnWritableFolder also checks the mode and the owner, which would not stop root.
func isOwnWritableFolder(folder string) bool {
	const writeAccess = 2
	var status syscall.Stat_t
	return syscall.Stat(folder, &status) == nil && int(status.Uid) == os.Geteuid() && status.Mode&0o200 != 0 &&
		syscall.Access(folder, writeAccess) == nil
}

// lockFolder takes the lock under which all clients update a profile. It waits for a second at most.
func lockFolder(folder string) (unlock func(), err error) {
	file, err := os.Open(folder)
	if err != nil {
		return nil, err
	}
	for end := time.Now().Add(time.Second); ; time.Sleep(5 * time.Millisecond) {
		if err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
			return func() { file.Close() }, nil
		} else if err != syscall.EWOULDBLOCK && err != syscall.EINTR || time.Now().After(end) {
			file.Close()
			return nil, err
		}
	}
}
