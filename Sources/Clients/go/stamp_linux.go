// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"fmt"
	"io/fs"
	"syscall"
)

// fileStamp includes the time of the last status change, which programs cannot set back.
func fileStamp(info fs.FileInfo) string {
	if status, ok := info.Sys().(*syscall.Stat_t); ok {
		return fmt.Sprint(status.Size, status.Mtim, status.Ctim)
	}
	return ""
}
