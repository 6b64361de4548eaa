// SPDX-License-Identifier: Apache-2.0

import FUSE
import Glibc

extension MountedFolder {
  /// Waits for an exclusive `flock` lock, runs `body`, and writes to the locked file.
  ///
  /// A program is not told when it loses a lock, but its writes fail from then on. So the lock was held during all of
  /// `body` only if this calls `confirm`.
  ///
  /// - Parameter owner: a number that no other lock has.
  func withLockedFile<Value>(
    _ file: TreeModel.FilePath, owner: UInt64, _ body: () async -> Value, confirm: (Value) -> Void
  ) async throws {
    let (owner, flags) = (FUSELockOwner(rawValue: owner), O_RDWR | O_SYNC)
    func lock(_ kind: FUSELock.Kind) -> FUSELock {
      FUSELock(kind: kind, range: 0...UInt64(Int64.max), owner: owner, pid: 1, isFlock: true)
    }
    try await self.withDirectory(file.directory) { directory in
      try await self.withOpenFile(file.name, in: directory, flags, flock: owner) { node, handle in
        _ = try await self.ask(.setlk(handle, lock(.exclusive), waits: true), node)
        let value = await body()
        _ = try await self.ask(.write(FUSEWrite(handle: handle, offset: 0, bytes: [1], flags: flags)), node)
        confirm(value)
        // Many programs only close the file.
        if WorldRandom().chance(50) { _ = try await self.ask(.setlk(handle, lock(.none), waits: false), node) }
      }
    }
  }
}
