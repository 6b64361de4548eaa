// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package blocktree

import "io/fs"

// fileStamp is empty, because programs can set the modification time back.
func fileStamp(fs.FileInfo) string { return "" }
