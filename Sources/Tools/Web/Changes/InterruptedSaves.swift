// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support
private import Synchronization

/// Finds private files that programs removed or renamed before this server started, and may be about to write again.
final class InterruptedSaves: Sendable {
  /// A file in the trash, or under a temporary name.
  private struct Remnant: Sendable {
    let name: String
    /// Nil outside the trash.
    let removed: Timestamp?
  }

  /// By the former name, in any Unicode form.
  private typealias Remnants = [String: [Remnant]]

  private static let folderCountMax: Int = 1_024
  /// How long after a removal the save can continue.
  private static let outageSecondsMax: Int64 = 3_600
  private static let clockSkewSecondsMax: Int64 = 15

  /// Seconds since 1970 UTC. ``FormerFiles`` knows all later removals.
  private let start: Int64 = Timestamp.now.seconds + InterruptedSaves.clockSkewSecondsMax
  private let folders: Mutex<ApproximateLRUCache<WebPath, Remnants>> = Mutex(
    .init(bytesMax: InterruptedSaves.folderCountMax))

  /// The former version of a free path; nil if none is left, or if everyone may read it.
  func formerVersion(of path: WebPath, _ client: Client) async throws -> FileInfo? {
    guard let folder = path.parent, let name = path.name else { return nil }
    let remnants: [Remnant] = try await self.remnants(in: folder, client)[name] ?? []
    for remnant in remnants where remnant.removed.map({ Self.isRecent($0.seconds) }) ?? true {
      do {
        let info: FileInfo = try await client.stat(folder.appending(remnant.name).text, followsLink: false)
        guard info.type == .file, info.sharePermission == nil, info.initialCopyMode.rawValue & 0o004 == 0 else {
          continue
        }
        if info.owner == client.profile.person { return info }
        // In a sticky folder, another person's file must not decide who may write this one.
        let parent: FileInfo = try await client.stat(folder.text)
        if parent.mode.rawValue & 0o1000 == 0 { return info }
      } catch let error where LookupFailure(error) != .unknown {
        continue
      }
    }
    return nil
  }

  private static func isRecent(_ seconds: Int64) -> Bool { seconds > Timestamp.now.seconds - Self.outageSecondsMax }

  private func remnants(in folder: WebPath, _ client: Client) async throws -> Remnants {
    if let known = self.folders.withLock({ $0.value(for: folder) }) { return known }
    let isShared: Bool = try await client.stat(folder.text).sharePermission != nil
    let found: Remnants = try await isShared ? [:] : self.search(folder, client)
    self.folders.withLock { $0.insert(found, for: folder, byteCount: 1) }
    return found
  }

  /// Puts the latest removal first.
  private func search(_ folder: WebPath, _ client: Client) async throws -> Remnants {
    var found: Remnants = [:]
    do {
      for try await entry in client.list(folder.text) where entry.type == .file {
        for document in InheritedAccess.documents(ofSibling: entry.name) {
          // Windows renames a replaced file to `NAME~RF1a2b.TMP`.
          let name: String = document.firstRange(of: "~RF").map { String(document[..<$0.lowerBound]) } ?? document
          found[name, default: []].append(Remnant(name: entry.name, removed: nil))
        }
      }
      guard Self.isRecent(self.start) else { return found }
      let items: [TrashItem] = try await client.trash(of: folder.text).compactMap { $0.trash }
      for item in items.sorted(by: { $0.removed < $1.removed }) where item.kind != .version {
        guard item.removed.seconds <= self.start, Self.isRecent(item.removed.seconds) else { continue }
        found[item.originalName, default: []].insert(Remnant(name: item.name, removed: item.removed), at: 0)
      }
    } catch let error as BlocktreeError where LookupFailure(error) == .closed || error.isUnknownCall {
      // A person may write into a folder without listing it, and early releases have no trash.
    }
    return found
  }
}
