// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Recognizes withheld descriptions in listings of earlier releases, which give no reason for a missing one. Costs one
/// request for each directory and cluster with such entries.
package struct WithheldEntries: Sendable {
  private struct Group: Hashable {
    let directory: RemotePath?
    let generation: UInt64
  }

  /// A refusal comes at once, while a request for an unreachable file is retried.
  private static let timeout: Duration = .seconds(3)

  private var client: Client
  private var isClosed: [Group: Bool] = [:]

  package init(_ client: Client) {
    self.client = client
    self.client.timeout = min(client.timeout ?? Self.timeout, Self.timeout)
  }

  /// The entry, marked as withheld if the caller may not see its description.
  package mutating func marked(_ entry: DirectoryEntry, at path: String) async -> DirectoryEntry {
    guard entry.listedInfo == .unavailable else { return entry }
    let group: Group = Group(directory: RemotePath(text: path).parent, generation: entry.id.generation)
    var marked: DirectoryEntry = entry
    if self.isClosed[group] == nil {
      do { marked.info = try await self.client.stat(path, followsLink: false) } catch {
        self.isClosed[group] = LookupFailure(error) == .closed
      }
    }
    marked.isWithheld = self.isClosed[group] == true
    return marked
  }
}
