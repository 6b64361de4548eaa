// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package blocktree

// isOwnWritableFolder leaves the decision to the attempt to write.
func isOwnWritableFolder(string) bool { return true }
