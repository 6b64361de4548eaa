// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

extension FileInfo {
  /// Whether both describe one version of one file. A recovered cluster uses ids and version numbers again, so the
  /// times must match, too.
  func isSameVersion(as other: FileInfo) -> Bool {
    self.id == other.id && self.version == other.version && self.size == other.size && self.changed == other.changed
      && self.created == other.created
  }

  /// Whether this description proves that a cluster has lost changes since it gave an earlier one.
  func contradicts(earlier: FileInfo?) -> Bool {
    guard let earlier, earlier.id == self.id, !self.isStale else { return false }
    return self.created != earlier.created || self.version < earlier.version
      || self.version == earlier.version && self.changed != earlier.changed
  }

  /// Whether this version is only the empty file with which a program began to write a later one.
  func isEmptyStart(of later: FileInfo) -> Bool { self.size == 0 && later.size > 0 && self.version < later.version }
}
