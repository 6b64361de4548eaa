// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Support
internal import Trust

/// The copies of the parent cluster's records that a process of a delegated directory stores on its disk:
/// ``PersistedAncestors``, and the certificate chains of the records' signers. So the records can be verified again
/// without a connection.
///
/// The file is replaced as a whole. After its heading it has these parts, each preceded by its length or count as a
/// big-endian number: the records, the chains, the home's tree nodes and sealed sectors, and the versions of links
/// parts. It ends with the SHA-256 of everything before. It reveals no names and no keys.
struct ParentCacheFile: Hashable, Sendable {
  var copies: PersistedAncestors
  var chains: [CertificateChain]

  /// The first bytes of the file. The last of them is the version of the format.
  private static let magicAndVersion = Array("blocktree above\n".utf8) + [1]
  /// The largest size of the file. Larger copies are not stored.
  static let byteCountMax = 32 << 20
  static let recordsMax = 2_048
  static let chainsMax = 8_192
  private static let linkVersionsMax = 65_536

  // MARK: Bytes

  /// The content of the file; nil when it would be too large.
  var bytes: [UInt8]? {
    var writer = Writer()
    writer.add(bytes: Self.magicAndVersion)
    writer.add(UInt32(clamping: self.copies.homeAndAncestorRecords.count))
    for record in self.copies.homeAndAncestorRecords {
      guard let bytes = try? record.serialized() else { return nil }
      writer.add(counted: bytes)
    }
    writer.add(UInt32(clamping: self.chains.count))
    for chain in self.chains { writer.add(counted: chain.bytes) }
    writer.add(UInt32(self.copies.homeContent == nil ? 0 : 1))
    if let content = self.copies.homeContent {
      writer.add(UInt32(clamping: content.nodes.count))
      for (key, bytes) in content.nodes.sorted(by: { $0.key < $1.key }) {
        writer.add(UInt32(clamping: key.level))
        writer.add(key.index)
        writer.add(counted: bytes)
      }
      writer.add(UInt32(clamping: content.sectors.count))
      for (index, bytes) in content.sectors.sorted(by: { $0.key < $1.key }) {
        writer.add(index)
        writer.add(counted: bytes)
      }
    }
    let links = self.copies.homeEntryLinkVersions.sorted { $0.key.rawValue < $1.key.rawValue }.prefix(
      Self.linkVersionsMax)
    writer.add(UInt32(clamping: links.count))
    for (inode, version) in links {
      writer.add(inode.rawValue)
      writer.add(version.rawValue)
    }
    guard writer.bytes.count + 32 <= Self.byteCountMax, self.copies.homeAndAncestorRecords.count <= Self.recordsMax,
      self.chains.count <= Self.chainsMax
    else { return nil }
    return writer.bytes + Digest32(sha256: writer.bytes).bytes
  }

  init(copies: PersistedAncestors, chains: [CertificateChain]) {
    self.copies = copies
    self.chains = chains
  }

  /// Parses the content of a file. Checks its digest and form, but no signatures.
  ///
  /// - Throws: `malformed` for damaged content, and for another version of the format.
  init(_ bytes: [UInt8], from path: String) throws(NodeError) {
    guard bytes.count >= Self.magicAndVersion.count + 32, bytes.starts(with: Self.magicAndVersion.dropLast()) else {
      throw .malformed(path, why: "it holds no copies of records of a parent cluster")
    }
    guard bytes[Self.magicAndVersion.count - 1] == Self.magicAndVersion.last else {
      throw .malformed(path, why: "it has another version")
    }
    guard Digest32(sha256: bytes.dropLast(32)).bytes == Array(bytes.suffix(32)) else {
      throw .malformed(path, why: "it is damaged")
    }
    var reader = Reader(bytes.dropLast(32).dropFirst(Self.magicAndVersion.count))
    do {
      var records: [InodeRecord] = []
      for _ in 0..<(try reader.count(max: Self.recordsMax)) {
        records.append(
          try InodeRecord(serialized: try reader.lengthPrefixedBytes(max: RecordLimits.recordByteCountMax)))
      }
      var chains: [CertificateChain] = []
      for _ in 0..<(try reader.count(max: Self.chainsMax)) {
        chains.append(
          try CertificateChain(bytes: try reader.lengthPrefixedBytes(max: 2 * CertificateChain.byteCountMax)))
      }
      var content: PersistedAncestors.SealedHomeContent?
      if try reader.count(max: 1) == 1 { content = try Self.readHomeContent(&reader) }
      var links: [InodeNumber: Version] = [:]
      for _ in 0..<(try reader.count(max: Self.linkVersionsMax)) {
        links[InodeNumber(try reader.number())] = Version(try reader.number())
      }
      guard reader.isAtEnd else { throw Malformed() }
      self.init(copies: PersistedAncestors(records: records, content: content, links: links), chains: chains)
    } catch {
      throw .malformed(path, why: "its content does not match its digest")
    }
  }

  private static func readHomeContent(_ reader: inout Reader) throws -> PersistedAncestors.SealedHomeContent {
    var content = PersistedAncestors.SealedHomeContent()
    let blocksMax = Self.byteCountMax / 512
    for _ in 0..<(try reader.count(max: blocksMax)) {
      let key = TreeNodePosition(level: try reader.count(max: TreeShape.levelsMax), index: try reader.number())
      content.nodes[key] = try reader.lengthPrefixedBytes(max: TreeShape.nodeByteCount)
    }
    for _ in 0..<(try reader.count(max: blocksMax)) {
      let index = try reader.number()
      content.sectors[index] = try reader.lengthPrefixedBytes(max: Self.byteCountMax)
    }
    return content
  }

  // MARK: On the disk

  /// - Returns: nil when the file does not exist.
  static func read(_ path: String) throws(NodeError) -> ParentCacheFile? {
    guard OwnerOnlyFiles.exists(path) else { return nil }
    return try ParentCacheFile(try OwnerOnlyFiles.read(path, limit: Self.byteCountMax), from: path)
  }

  /// Writes the file. Durable when it returns.
  ///
  /// - Returns: whether it is small enough. If not, the former file is removed.
  func writeUnlessTooLarge(_ path: String) throws(NodeError) -> Bool {
    guard let bytes = self.bytes else {
      OwnerOnlyFiles.removeTree(path)
      return false
    }
    try OwnerOnlyFiles.write(bytes, to: path)
    return true
  }
}

private struct Malformed: Error {}

private struct Writer {
  private(set) var bytes: [UInt8] = []

  mutating func add(bytes: [UInt8]) { self.bytes += bytes }

  mutating func add(_ number: some FixedWidthInteger) {
    withUnsafeBytes(of: number.bigEndian) { self.bytes.append(contentsOf: $0) }
  }

  mutating func add(counted bytes: [UInt8]) {
    self.add(UInt32(clamping: bytes.count))
    self.bytes += bytes
  }
}

private struct Reader {
  private var rest: ArraySlice<UInt8>

  init(_ bytes: ArraySlice<UInt8>) { self.rest = bytes }

  var isAtEnd: Bool { self.rest.isEmpty }

  private mutating func take(_ count: Int) throws -> ArraySlice<UInt8> {
    guard self.rest.count >= count else { throw Malformed() }
    defer { self.rest = self.rest.dropFirst(count) }
    return self.rest.prefix(count)
  }

  mutating func number() throws -> UInt64 { try self.take(8).reduce(0) { $0 << 8 | UInt64($1) } }

  /// A count or length up to this maximum.
  mutating func count(max: Int) throws -> Int {
    let count = try self.take(4).reduce(0) { $0 << 8 | Int($1) }
    guard count <= max else { throw Malformed() }
    return count
  }

  mutating func lengthPrefixedBytes(max: Int) throws -> [UInt8] { Array(try self.take(try self.count(max: max))) }
}
