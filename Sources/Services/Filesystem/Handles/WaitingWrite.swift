// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support

/// A complete write to an open file that waits for its predecessor, and may be stored in the predecessor's commit.
final class WaitingWrite: Sendable {
  let data: ArraySlice<UInt8>
  let offset: UInt64
  let sealed: FileContentIO.PresealedSectors?
  let request: OperationContext
  private let state: Mutex<Result<FileInfo, FilesystemError>?> = Mutex(nil)

  init(
    _ data: ArraySlice<UInt8>, at offset: UInt64, sealed: FileContentIO.PresealedSectors?, _ request: OperationContext
  ) {
    self.data = data
    self.offset = offset
    self.sealed = sealed
    self.request = request
  }

  /// The result of the shared commit; nil if the write needs a commit of its own.
  var outcome: Result<FileInfo, FilesystemError>? {
    get { self.state.withLock { $0 } }
    set { self.state.withLock { $0 = newValue } }
  }
}
