// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Files with lost contents that no program knows of: storing failed after the file was closed, because `close` does
/// not wait for it.
///
/// Programs replace a file by a new version that they have written and closed. The old version must stay if the new one
/// is incomplete.
struct LostWrites: Sendable {
  /// Beyond this number, further files are not remembered.
  private static let countMax = 65_536

  private var failures: [FileID: MountErrno] = [:]

  mutating func record(_ file: FileID, _ failure: MountErrno) {
    if self.failures.count < Self.countMax { self.failures[file] = failure }
  }

  /// Why contents of a file were lost; nil if none were. Each loss is returned once, so the caller must report it.
  mutating func takeFailure(of file: FileID) -> MountErrno? { self.failures.removeValue(forKey: file) }

  /// Call this when a program empties a file, to write it again.
  mutating func forget(_ file: FileID) { self.failures[file] = nil }
}
