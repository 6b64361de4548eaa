// SPDX-License-Identifier: Apache-2.0

/// The removed or replaced files that go to the trash, if their directory has a trash rule or the request sets a
/// default.
package enum TrashPolicy: Hashable, Sendable {
  /// None. Removed files are deleted immediately.
  case nothing
  /// Files, and empty directories that are removed. An empty directory that is replaced is deleted.
  case filesAndEmptyDirectories
  /// All files and directories, including directories with contents.
  case withContents
}
