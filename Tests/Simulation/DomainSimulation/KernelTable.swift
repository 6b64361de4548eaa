// SPDX-License-Identifier: Apache-2.0

import FUSE
import Glibc

/// The names and attributes that Linux caches for a mount. A node stays while a name or a program refers to it.
struct KernelTable: Sendable {
  struct Place: Hashable, Sendable {
    let name: String
    let directory: FUSENode

    init(_ name: String, in directory: FUSENode) { (self.name, self.directory) = (name, directory) }
  }

  struct Name: Sendable {
    let node: FUSENode
    /// Nil after a notification. The kernel checks an expired name at its next use.
    fileprivate(set) var expiry: WorldTime?

    func isValid(at now: WorldTime) -> Bool { self.expiry.map { now < $0 } ?? false }
  }

  private struct Node {
    var lookupCount: UInt64 = 0
    var referenceCount = 0
    var attributes: (value: FUSEAttributes, expiry: WorldTime)?
    /// The table's version when the attributes were last set or expired.
    var version: UInt64 = 0
  }

  private(set) var names: [Place: Name] = [:]
  /// Read this before a request. The kernel ignores the attributes in its reply if they have changed meanwhile.
  private(set) var version: UInt64 = 0
  private var nodes: [FUSENode: Node] = [:]
  private var forgotten: [FUSEForgottenNode] = []

  // MARK: Nodes

  /// Notes the node in a reply. The caller must release it.
  mutating func receive(_ entry: FUSEEntry, askedAt version: UInt64, now: WorldTime) {
    self.nodes[entry.node, default: Node()].lookupCount += 1
    self.retain(entry.node)
    self.store(entry.attributes, of: entry.node, until: now + entry.attributesValidFor, askedAt: version)
  }

  mutating func retain(_ node: FUSENode) { self.nodes[node]?.referenceCount += 1 }

  mutating func release(_ node: FUSENode) {
    self.nodes[node]?.referenceCount -= 1
    guard let unused = self.nodes[node], unused.referenceCount == 0 else { return }
    self.nodes[node] = nil
    for place in self.names.keys.filter({ $0.directory == node }) { self.remove(place) }
    self.forgotten.append(FUSEForgottenNode(node: node, lookupCount: unused.lookupCount))
  }

  /// The nodes that the kernel has dropped since the last call.
  mutating func takeForgottenNodes() -> [FUSEForgottenNode] {
    defer { self.forgotten = [] }
    return self.forgotten
  }

  // MARK: Attributes

  func attributes(of node: FUSENode, at now: WorldTime) -> FUSEAttributes? {
    self.nodes[node]?.attributes.flatMap { now < $0.expiry ? $0.value : nil }
  }

  mutating func store(_ attributes: FUSEAttributes, of node: FUSENode, until expiry: WorldTime, askedAt version: UInt64)
  {
    guard let known = self.nodes[node], known.version <= version else { return }
    self.expireAttributes(of: node)
    self.nodes[node]?.attributes = (attributes, expiry)
  }

  /// Returns false if the node is unknown.
  @discardableResult
  mutating func expireAttributes(of node: FUSENode) -> Bool {
    self.version += 1
    self.nodes[node]?.version = self.version
    self.nodes[node]?.attributes = nil
    return self.nodes[node] != nil
  }

  // MARK: Names

  /// Caches the name of a received node.
  mutating func add(_ entry: FUSEEntry, at place: Place, now: WorldTime) {
    self.retain(entry.node)
    self.remove(place)
    if entry.attributes.mode & S_IFMT == S_IFDIR {
      // A directory has only one name.
      for (other, name) in self.names where name.node == entry.node { self.remove(other) }
    }
    self.names[place] = Name(node: entry.node, expiry: now + entry.nameValidFor)
  }

  /// Renews a name that was checked, even if a notification has expired it meanwhile. A removed name stays removed.
  mutating func renew(_ entry: FUSEEntry, at place: Place, now: WorldTime) {
    if self.names[place]?.node == entry.node { self.names[place]?.expiry = now + entry.nameValidFor }
  }

  mutating func expire(_ place: Place) { self.names[place]?.expiry = nil }

  mutating func remove(_ place: Place) {
    if let name = self.names.removeValue(forKey: place) { self.release(name.node) }
  }

  /// Moves a name, which keeps its expiry.
  mutating func rename(_ place: Place, to other: Place, exchanges: Bool) {
    let (moved, replaced) = (self.names[place], self.names[other])
    // Renaming a name to another name of the same file has no effect.
    if moved?.node == replaced?.node { return }
    (self.names[place], self.names[other]) = (replaced, moved)
    if !exchanges { self.remove(place) }
  }
}
