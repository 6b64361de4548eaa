// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package blocktree

// isOwnWritableFolder leaves the decision to the attempt to write.
func isOwnWritableFolder(string) bool { return true }

// lockFolder does nothing. Two programs that save at once can lose news, which the next check brings again.
func lockFolder(string) (unlock func(), err error) { return func() {}, nil }
