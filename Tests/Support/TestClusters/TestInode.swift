// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Sectors
package import TestDomains
import Testing
package import Trust

/// An inode as its writer sees it. Tests change it, then commit it as the next version.
package struct TestInode: Sendable {
  package let fileID: FileID
  package let key = FileKey.random()
  package var content: ContentPart
  package var attributes: AttributesPart
  package var links: LinksPart
  package var credential: [UInt8] = []
  /// The record of the newest version.
  package private(set) var record: InodeRecord?
  private var tree = IntegrityTree()
  private var blocks = Commit.Blocks()

  package init(
    _ fileID: FileID, type: FileType = .file,
    rules: AccessRules = AccessRules(owner: .root, group: .root, mode: Mode(truncating: 0o755)),
    in directory: FileID = .rootDirectory
  ) {
    self.fileID = fileID
    var generator = SystemRandomNumberGenerator()
    self.content = ContentPart(
      fileID: fileID, version: 1, sectorSize: 4_096,
      contentID: (0..<16).map { _ in UInt8.random(in: .min ... .max, using: &generator) }, modified: 1)
    self.attributes = AttributesPart(fileID: fileID, version: 1, type: type, rules: rules, changed: 1, created: 1)
    self.links = LinksPart(fileID: fileID, version: 1, count: 1, parents: [directory])
  }

  package var cipher: SectorCipher { SectorCipher(key: self.key, contentID: self.content.stableContentID) }
  package var version: Version { self.record?.version ?? .absent }

  /// Writes whole sectors and extends the file as needed.
  package mutating func write(_ sectors: [UInt64: [UInt8]]) throws {
    for (index, plain) in sectors.sorted(by: { $0.key < $1.key }) {
      if index >= self.tree.sectorCount { try self.resize(to: index + 1) }
      let (leaves, run) = try self.cipher.seal(plain[...], from: index, sectorSize: 4_096)
      try self.tree.set(leaves[0], at: index)
      self.blocks.runs.append(run)
    }
  }

  /// Writes a sector that is sealed already, or was never sealed.
  package mutating func write(sealed bytes: [UInt8], at index: UInt64) throws {
    if index >= self.tree.sectorCount { try self.resize(to: index + 1) }
    let epochNonceAndTag = [0, 0, 0, 1] + [UInt8](repeating: 1, count: Leaf.nonceByteCount + Leaf.tagByteCount)
    try self.tree.set(Leaf(encoded: (epochNonceAndTag + Digest32(sha256: bytes).bytes)[...]), at: index)
    self.blocks.runs.append(SealedSectors(start: index, bytes: bytes, sectorSize: 4_096))
  }

  package mutating func resize(to sectorCount: UInt64) throws {
    try self.tree.resize(to: sectorCount)
    self.content.size = sectorCount * 4_096
  }

  /// The parts of a record that get a new signature.
  package struct Parts: OptionSet, Sendable {
    package let rawValue: Int
    package static let content = Parts(rawValue: 1)
    package static let attributes = Parts(rawValue: 2)
    package static let links = Parts(rawValue: 4)
    package static let all: Parts = [.content, .attributes, .links]

    package init(rawValue: Int) { self.rawValue = rawValue }
  }

  /// Builds the record of the next version. Parts that are not signed again are copied from the previous version.
  package mutating func next(_ parts: Parts = .all, by principal: TestPrincipal) throws -> InodeRecord {
    let version = self.version.next
    let parts = self.record == nil ? .all : parts
    let signer = principal.signer
    if parts.contains(.content) {
      self.content.version = version
      self.content.treeLevels = self.tree.levels
      for node in self.tree.updateDigests() { self.blocks.nodes[node.key] = node.bytes }
      self.content.recordLeaves = self.tree.recordLeaves
      self.content.integrityRoot = self.tree.root
    }
    if parts.contains(.attributes) { self.attributes.version = version }
    if parts.contains(.links) {
      self.links.version = version
      self.links.count = self.fileID.inode.rawValue <= 2 ? 1 : UInt32(self.links.parents.count)
    }
    let old = self.record
    let record = InodeRecord(
      fileID: self.fileID, version: version,
      content: try parts.contains(.content) ? signer.sign(self.content) : #require(old?.content),
      attributes: try parts.contains(.attributes) ? signer.sign(self.attributes) : #require(old?.attributes),
      links: try parts.contains(.links) ? signer.sign(self.links) : #require(old?.links), credential: self.credential)
    self.record = record
    return record
  }

  /// Continues from a stored record.
  package mutating func take(_ record: InodeRecord) throws {
    self.record = record
    self.content = record.content.part
    self.attributes = record.attributes.part
    self.links = record.links.part
    self.tree = IntegrityTree(record.content.part)
    self.blocks = Commit.Blocks()
  }

  /// The tree nodes that are needed to write a sector.
  package func missing(for index: UInt64) -> [TreeNodePosition] { self.tree.missing(for: index..<index + 1) }

  package mutating func insert(_ node: [UInt8], at key: TreeNodePosition) throws { try self.tree.insert(node, at: key) }

  /// Builds a commit of the next version.
  package mutating func commit(_ parts: Parts = .all, by principal: TestPrincipal) throws -> Commit {
    var commit = Commit()
    commit.records = [try self.next(parts, by: principal)]
    if !self.blocks.runs.isEmpty || !self.blocks.nodes.isEmpty { commit.blocks[self.fileID] = self.blocks }
    self.blocks = Commit.Blocks()
    return commit
  }

  /// A commit that writes one sector.
  package mutating func commit(writing plain: [UInt8], at index: UInt64 = 0, by principal: TestPrincipal) throws
    -> Commit
  {
    try self.write([index: plain])
    return try self.commit(.content, by: principal)
  }
}

/// A sector filled with one byte.
package func sector(_ byte: UInt8) -> [UInt8] { [UInt8](repeating: byte, count: 4_096) }

/// A file of the root directory's cluster.
package func file(_ number: UInt64) -> FileID { FileID(generation: .root, inode: InodeNumber(number)) }
