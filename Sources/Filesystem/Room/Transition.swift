// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors

// For callers and volumes that are not converted yet.
extension Filesystem {
  func registerTrash() async throws(FilesystemError) { try await self.trashKeeper.register() }
  var trashUsage: (itemCount: UInt64, byteCount: UInt64) { self.trashKeeper.usage }
}

extension Volume {
  func filesNotOpen(among _: [FileID]) async throws(SectorError) -> [FileID] { [] }
}
