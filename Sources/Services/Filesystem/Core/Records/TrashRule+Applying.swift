// SPDX-License-Identifier: Apache-2.0

internal import Inodes

extension TrashRule {
  /// This stored rule of a directory; nil if it is a copy that is no longer needed, and may be stale.
  func applying(to directory: InodeRecord, in home: FilesystemHome) -> TrashRule? {
    !self.isInherited || directory.attributes.part.servedByGeneration != nil || directory.fileID == home.fileID
      ? self : nil
  }
}
