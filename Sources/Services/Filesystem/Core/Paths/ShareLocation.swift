// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Where a file lies in a share.
struct ShareLocation: Hashable, Sendable {
  let directory: FileID
  /// The innermost shared folder, or the home if that folder lies above it.
  let folder: FileID
}
