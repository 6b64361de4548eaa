// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Lists small directories before a download reaches them, a whole level of the tree at a time.
struct ListingsAhead {
  private static let directoryByteCountMax: UInt64 = 16 << 10
  /// With this many unused listings, deeper levels must wait.
  private static let countMax: Int = 128

  private var listings: [RemotePath: Result<[DirectoryEntry], any Error>] = [:]

  mutating func take(_ directory: RemotePath) -> Result<[DirectoryEntry], any Error>? {
    self.listings.removeValue(forKey: directory)
  }

  /// Lists the small directories among one page of entries, and those below them.
  mutating func list(
    below entries: [DirectoryEntry], of directory: RemotePath, _ client: Client, _ outages: OutageWatch
  ) async {
    var level: [RemotePath] = self.unlisted(among: entries, of: directory)
    while !level.isEmpty {
      let results: [Result<[DirectoryEntry], any Error>] = await level.concurrentResults {
        try await client.entries(of: $0.text)
      }
      for case .failure(let error) in results { outages.notice(error) }
      for (path, result) in zip(level, results) { self.listings[path] = result }
      let below: [RemotePath] = zip(level, results).flatMap { self.unlisted(among: (try? $1.get()) ?? [], of: $0) }
      level = Array(below.prefix(max(min(Self.countMax - self.listings.count, CopyLimits.batchFileCountMax), 0)))
    }
  }

  private func unlisted(among entries: [DirectoryEntry], of directory: RemotePath) -> [RemotePath] {
    entries.filter { $0.type == .directory && $0.info?.size ?? .max <= Self.directoryByteCountMax }
      .map { directory.appending($0.name) }.filter { self.listings[$0] == nil }
  }
}
