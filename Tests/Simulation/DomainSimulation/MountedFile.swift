// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE

/// A file that one program has open in a ``MountedFolder``.
struct MountedFile: Sendable {
  fileprivate let folder: MountedFolder
  fileprivate let node: FUSENode
  fileprivate let handle: FUSEHandle
  fileprivate let flags: Int32
  fileprivate let owner: FUSELockOwner

  func read(_ range: Range<UInt64>) async throws -> [UInt8] {
    // The mount relies on this request to notice new versions.
    _ = try await self.ask(.getattr(self.handle))
    let reply = try await self.ask(
      .read(self.handle, offset: range.lowerBound, byteCount: range.count, flags: self.flags))
    guard case .bytes(let bytes) = reply else { throw MountedFolder.unexpected(reply) }
    return bytes
  }

  /// Without `O_SYNC`, the bytes may be stored later. A failure is then reported by `fsync` or `close`.
  func write(_ bytes: [UInt8], at offset: UInt64) async throws {
    _ = try await self.ask(.write(FUSEWrite(handle: self.handle, offset: offset, bytes: bytes, flags: self.flags)))
  }

  func sync(dataOnly: Bool) async throws { _ = try await self.ask(.fsync(self.handle, dataOnly: dataOnly)) }

  /// Sets an `fcntl` lock.
  ///
  /// - Parameter kind: nil to unlock.
  /// - Throws: with the reason `locked` if the lock is refused.
  func setLock(_ kind: FileLockKind?, _ range: Range<UInt64>, waits: Bool) async throws {
    let lock = FUSELock(
      kind: kind.map { $0 == .shared ? .shared : .exclusive } ?? .none,
      range: range.lowerBound...(range.upperBound - 1), owner: self.owner, pid: 1, isFlock: false)
    _ = try await self.ask(.setlk(self.handle, lock, waits: waits))
  }

  fileprivate func ask(_ operation: FUSEOperation) async throws -> FUSEReply {
    try await self.folder.ask(operation, self.node)
  }
}

extension MountedFolder {
  /// Opens a file for a new program, and closes it when `body` returns. All writes are stored if this succeeds.
  func withFile(_ path: TreeModel.FilePath, _ flags: Int32, _ body: (MountedFile) async throws -> Void) async throws {
    try await self.withDirectory(path.directory) { directory in
      try await self.withOpenFile(path.name, in: directory, flags) { node, handle in
        let file = MountedFile(folder: self, node: node, handle: handle, flags: flags, owner: self.newLockOwner())
        try await body(file)
        // The locks of a process end with `close`. Those of an open file (`F_OFD_SETLK`) end with its release.
        if WorldRandom().chance(50) { _ = try await file.ask(.flush(handle, file.owner)) }
      }
    }
  }
}
