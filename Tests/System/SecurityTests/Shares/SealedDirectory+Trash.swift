// SPDX-License-Identifier: Apache-2.0

import Inodes
import Trust

@testable import BlocktreeClient

extension SealedDirectory {
  /// All items of a directory, read with its key. The filesystem service lists only those that are open to the caller.
  func trash(of path: String) async throws -> [BlocktreeClient.DirectoryEntry] {
    let directory = try TreePath(parsing: path)
    return try await self.retryingWhileChanging(directory) {
      var content = try await self.lazyContent(of: self.findFile(at: directory))
      var items: [BlocktreeClient.DirectoryEntry] = []
      for entry in try await ChangeDuringRead.detectingChanges({ try await content.entries() }) {
        guard let name = TrashName(entry.name), !name.isCondemned else { continue }
        let info = try await self.describe(directory.appending(entry.name))
        let removed = name.removalTimeMilliseconds * 1_000_000
        var item = BlocktreeClient.DirectoryEntry(name: "\(entry.name)", id: info.id, type: info.type, info: info)
        item.trash = TrashItem(
          name: item.name, originalName: "\(name.original)", removed: .init(nanoseconds: removed),
          keptUntil: .init(nanoseconds: removed + Int64(name.keptSeconds) * 1_000_000_000))
        item.trash?.kind = name.kind == .version ? .version : .removed
        items.append(item)
      }
      return items
    }
  }
}
