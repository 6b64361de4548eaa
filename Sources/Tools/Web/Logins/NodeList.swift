// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Trust

/// The nodes of one domain from which a server's logins start. They are only hints: each node must prove its path.
struct NodeList: Equatable, Sendable {
  private struct StoredNode: Codable {
    let path: String
    let addresses: [String]
  }

  /// Keeps the file below the limit of ``ServerFiles``.
  static let nodeCountMax: Int = 256

  private(set) var nodes: [KnownProcess] = []

  init() {}

  /// Skips damaged content, because the list is a cache.
  init(decoding bytes: [UInt8]) {
    let stored: [StoredNode] = (try? JSONDecoder().decode([StoredNode].self, from: Data(bytes))) ?? []
    self.merge(
      stored.compactMap { node in
        guard let path = try? TreePath(parsing: node.path) else { return nil }
        return KnownProcess(path: path, addresses: node.addresses.compactMap { try? NetworkAddress(parsing: $0) })
      })
  }

  func encoded() throws -> [UInt8] {
    let encoder: JSONEncoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    let stored: [StoredNode] = self.nodes.map {
      StoredNode(path: $0.path.description, addresses: $0.addresses.map(\.description))
    }
    return Array(try encoder.encode(stored))
  }

  /// Adds nodes and addresses that may be outdated, after the known ones.
  mutating func merge(_ hints: [KnownProcess]) {
    for hint in hints {
      if let index = self.nodes.firstIndex(where: { $0.path == hint.path }) {
        self.nodes[index] = self.nodes[index].addingAddresses(from: [hint])
      } else if self.nodes.count < Self.nodeCountMax {
        self.nodes.append(hint)
      }
    }
  }

  /// Replaces the nodes of a directory by its cluster's members. A member without addresses keeps the known ones.
  mutating func setMembers(_ members: [KnownProcess], of directory: TreePath) {
    let others: [KnownProcess] = self.nodes.filter { $0.path.parent != directory }
    let all: [KnownProcess] = members.map { $0.addresses.isEmpty ? $0.addingAddresses(from: self.nodes) : $0 } + others
    // Sort, so that equal members need no write.
    self.nodes = all.prefix(Self.nodeCountMax).sorted { $0.path < $1.path }
  }
}
