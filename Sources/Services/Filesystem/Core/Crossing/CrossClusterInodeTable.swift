// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support

/// New inodes that are stored and marked, and that this process is about to name in a directory of another generation.
final class CrossClusterInodeTable: Sendable {
  private let inodesAwaitingName = Mutex<[FileID: InodeRecord]>([:])
  /// Known directories that another cluster serves. Marks refer to them by id.
  private let delegatedDirectories = Mutex<[FileID: InodeState]>([:])

  private static let directoryCountMax = 4_096

  func addDelegated(directory: InodeState) {
    self.delegatedDirectories.withLock { directories in
      if directories.count >= Self.directoryCountMax { directories.removeAll() }
      directories[directory.fileID] = directory
    }
  }

  /// The directory that a mark refers to; nil when this process has not seen it.
  func directory(_ file: FileID, home: InodeState) -> InodeState? {
    home.fileID == file ? home : self.delegatedDirectories.withLock { $0[file] }
  }

  func inodeAwaitingName(_ file: FileID) -> InodeRecord? { self.inodesAwaitingName.withLock { $0[file] } }
  func addInodeAwaitingName(_ record: InodeRecord) { self.inodesAwaitingName.withLock { $0[record.fileID] = record } }
  @discardableResult
  func removeInodeAwaitingName(_ file: FileID) -> InodeRecord? {
    self.inodesAwaitingName.withLock { $0.removeValue(forKey: file) }
  }
}
