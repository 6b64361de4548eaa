// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import CLinux
private import Glibc

/// Makes all writes to a filesystem durable at once. Syncing each file would flush the disk's cache each time.
final class FilesystemSync: Sendable {
  private let descriptor: Int32
  private let folder: String

  /// Nil if the filesystem cannot do that reliably. Create it before the writes: Linux may not report earlier errors.
  init?(of folder: String) throws {
    let descriptor: Int32 = try LocalFile.open(folder, O_RDONLY | O_DIRECTORY)
    guard blocktree_can_sync_filesystem(descriptor) != 0 else {
      LocalFile.close(descriptor)
      return nil
    }
    (self.descriptor, self.folder) = (descriptor, folder)
  }

  deinit { LocalFile.close(self.descriptor) }

  /// Whether a folder is on this filesystem.
  func covers(_ folder: String) -> Bool {
    var (own, other): (stat, stat) = (stat(), stat())
    return fstat(self.descriptor, &own) == 0 && LocalFile.withPath(folder) { stat($0, &other) } == 0
      && own.st_dev == other.st_dev
  }

  /// Blocks.
  func run() throws {
    guard blocktree_sync_filesystem(self.descriptor) == 0 else { throw BlocktreeError.localFile(self.folder, errno) }
  }
}
