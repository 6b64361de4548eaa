// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import HashTreeCollections
internal import SwiftProtobuf

extension DirectoryTree {
  /// Reads the root of a stored directory.
  ///
  /// - Parameters:
  ///   - root: the decrypted sector 0.
  ///   - sectorCount: number of sectors of the directory.
  ///   - subdirectoryCount: the number of subdirectories, which the content part of the record contains.
  package init(
    root: ArraySlice<UInt8>, sectorCount: Int, sectorSize: Int, subdirectoryCount: UInt32
  ) throws(DirectoryTreeError) {
    let message = try Self.message(root)
    let header = message.header
    guard header.hashKey.count == NameHashKey.byteCount, header.spareCount < sectorCount,
      header.hasUnsortedFrom ? header.spareCount > 0 && header.unsortedFrom < Self.hashUpperBound : true
    else { throw .malformed }
    self.sectorSize = sectorSize
    self.sectorCount = sectorCount
    self.untrashedSubdirectoryCount = subdirectoryCount
    self.header = Header(
      hashKey: NameHashKey(Array(header.hashKey)), spareCount: Int(header.spareCount),
      unsortedStart: header.hasUnsortedFrom ? header.unsortedFrom : nil)
    self.nodes = [:]
    self.nodes[0] = try self.node(message)
  }

  private static let childByteCount = 12

  /// Adds decrypted sectors that an operation needs; see ``DirectoryTreeError/missing(_:)``.
  ///
  /// - Parameters:
  ///   - first: the index of the first sector.
  ///   - bytes: whole sectors.
  package mutating func load(_ first: Int, _ bytes: [UInt8]) throws(DirectoryTreeError) {
    for (number, start) in stride(from: 0, to: bytes.count, by: self.sectorSize).enumerated() {
      let (sector, part) = (first + number, bytes[start..<min(start + self.sectorSize, bytes.count)])
      if sector > self.header.spareCount {
        if self.nodes[sector] == nil { self.nodes[sector] = try self.node(stored: part) }
      } else if sector > 0, self.unsorted == nil {
        self.loadedUnsortedSectors[sector] = try self.unsortedEntries(part)
      }
    }
    self.finishLoadingUnsorted()
  }

  /// Decodes the entries in a stored sector, and does not add them to the tree. To list a large directory once, call
  /// this for each of its sectors.
  package func storedEntries(sector: Int, _ bytes: ArraySlice<UInt8>) throws(DirectoryTreeError) -> [DirectoryEntry] {
    if sector > 0, sector <= self.header.spareCount {
      return self.header.unsortedStart == nil ? [] : try self.unsortedEntries(bytes).map(\.entry)
    }
    return try Self.entries(try Self.message(bytes))
  }

  /// Encodes the changed sectors, and marks them as stored. Call this once for each commit. The sectors are not
  /// encrypted yet.
  package mutating func takeChangedSectors() throws(DirectoryTreeError) -> [(index: Int, bytes: [UInt8])] {
    var sectors: [(index: Int, bytes: [UInt8])] = []
    for sector in self.changedSectors.sorted() where sector < self.sectorCount {
      sectors.append((sector, try self.encode(sector)))
    }
    self.changedSectors = []
    return sectors
  }

  // MARK: Encoding

  private func encode(_ sector: Int) throws(DirectoryTreeError) -> [UInt8] {
    do {
      if sector > 0, sector <= self.header.spareCount {
        let entries = (self.unsorted ?? []).filter { $0.sector == sector }.map(\.hashed.entry)
        return try DirectorySector.encode(entries, sectorSize: self.sectorSize)
      }
      var message = Blocktree_V1_DirectoryTreeSector()
      var entries: [UInt8] = []
      switch self.nodes[sector] {
      case .leaf(let leaf)?: entries = leaf.bytes
      case .inner(let children)?:
        var bytes = [UInt8](repeating: 0, count: children.count * Self.childByteCount)
        bytes.withUnsafeMutableBytes { bytes in
          for (index, child) in children.enumerated() {
            let offset = index * Self.childByteCount
            bytes.storeBytes(of: child.start.bigEndian, toByteOffset: offset, as: UInt64.self)
            bytes.storeBytes(of: UInt32(child.sector).bigEndian, toByteOffset: offset + 8, as: UInt32.self)
          }
        }
        message.children = Data(bytes)
      case nil: throw DirectoryTreeError.malformed
      }
      if sector == 0 {
        message.header.hashKey = Data(self.header.hashKey.bytes)
        message.header.spareCount = UInt32(self.header.spareCount)
        if let start = self.header.unsortedStart { message.header.unsortedFrom = start }
      }
      // The entries are the first field of the message.
      let rest: [UInt8] = try message.serializedBytes()
      return try DirectorySector.padded(entries + rest, sectorSize: self.sectorSize)
    } catch {
      throw .malformed
    }
  }

  // MARK: Decoding

  private static func message(
    _ sector: ArraySlice<UInt8>
  ) throws(DirectoryTreeError) -> Blocktree_V1_DirectoryTreeSector {
    do { return try Blocktree_V1_DirectoryTreeSector(serializedBytes: DirectorySector.body(sector)) } catch {
      throw .malformed
    }
  }

  private static func entries(
    _ message: Blocktree_V1_DirectoryTreeSector
  ) throws(DirectoryTreeError) -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    entries.reserveCapacity(message.entries.count)
    do { for stored in message.entries { entries.append(try DirectorySector.entry(stored)) } } catch {
      throw .malformed
    }
    return entries
  }

  private func node(stored sector: ArraySlice<UInt8>) throws(DirectoryTreeError) -> Node {
    if let body = try? DirectorySector.body(sector), let leaf = DirectoryLeaf(bytes: body, hashKey: self.header.hashKey)
    {
      return .leaf(leaf)
    }
    // This is an inner node, a leaf with an unusual encoding, or damage.
    return try self.node(Self.message(sector))
  }

  private func node(_ message: Blocktree_V1_DirectoryTreeSector) throws(DirectoryTreeError) -> Node {
    if message.children.isEmpty {
      let bytes = try DirectoryLeaf.encode(Self.entries(message))
      guard let leaf = DirectoryLeaf(bytes: bytes, hashKey: self.header.hashKey) else { throw .malformed }
      return .leaf(leaf)
    }
    let bytes = Array(message.children)
    guard message.entries.isEmpty, bytes.count.isMultiple(of: Self.childByteCount) else { throw .malformed }
    var children: [Child] = []
    children.reserveCapacity(bytes.count / Self.childByteCount)
    for start in stride(from: 0, to: bytes.count, by: Self.childByteCount) {
      let hash = bytes[start..<start + 8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
      let sector = bytes[start + 8..<start + Self.childByteCount].reduce(0) { $0 << 8 | Int($1) }
      guard sector > self.header.spareCount, sector < self.sectorCount, hash < Self.hashUpperBound,
        children.last.map({ $0.start < hash }) ?? true
      else { throw .malformed }
      children.append(Child(start: hash, sector: sector))
    }
    return .inner(children)
  }

  private func unsortedEntries(_ sector: ArraySlice<UInt8>) throws(DirectoryTreeError) -> [HashedEntry] {
    let entries: [DirectoryEntry]
    do { entries = try DirectorySector.decode(sector) } catch { throw .malformed }
    guard let start = self.header.unsortedStart else { return [] }
    return entries.map { self.hashed($0) }.filter { $0.hash >= start }
  }
}
