// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Crypto
import Foundation
import SwiftProtobuf
import TestSupport
import Testing
import Trust

@testable import Inodes

@Suite("Leaves of large directories")
struct DirectoryLeafTests {
  private static let keyBytes = [UInt8](repeating: 4, count: 32)
  private static let key = NameHashKey(Self.keyBytes)

  /// Entries with each optional field, and with the limits of names and numbers.
  private static func entries() throws -> [DirectoryEntry] {
    let small = FileID(generation: .root, inode: 3)
    let large = FileID(generation: Generation(.max), inode: InodeNumber(.max))
    var full = DirectoryEntry(
      name: try PathComponent(String(repeating: "x", count: 255)), fileID: large, type: .directory,
      key: .random(epoch: .max - 2))
    (full.safeInDirectoryEpoch, full.isMarkedCompromised, full.nextKey) = (.max, true, .random(epoch: .max - 1))
    var marked = DirectoryEntry(name: try PathComponent("grün"), fileID: small, type: .file, key: .random())
    marked.isMarkedCompromised = true
    return [
      full, marked, DirectoryEntry(name: try PathComponent("a"), fileID: small, type: .credential, key: nil),
      DirectoryEntry(name: try PathComponent("..."), fileID: small, type: .symbolicLink, key: .random()),
    ].sorted { Self.key.hash(of: $0.name.bytes[...]) < Self.key.hash(of: $1.name.bytes[...]) }
  }

  private static func decoded(_ leaf: DirectoryLeaf) throws -> [DirectoryEntry] {
    try leaf.slots.indices.map { try leaf.entry(at: $0) }
  }

  /// The entries of a leaf that a tree loads from a serialized message.
  private static func loaded(_ body: [UInt8]) throws -> [DirectoryEntry] {
    var root = Blocktree_V1_DirectoryTreeSector()
    root.header.hashKey = Data(Self.keyBytes)
    var tree = try DirectoryTree(
      root: DirectorySector.padded(root.serializedBytes(), sectorSize: 4_096)[...], sectorCount: 2, sectorSize: 4_096,
      subdirectoryCount: 0)
    try tree.load(1, DirectorySector.padded(body, sectorSize: 4_096))
    return try Self.decoded(tree.leaf(1))
  }

  @Test("The hash of a name is the beginning of its HMAC", arguments: Seeds.random(1))
  func hashes(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    for count in 1...PathComponent.byteCountMax {
      let (key, name) = (random.bytes(32), random.bytes(count + 1).dropFirst())
      let code = HMAC<SHA256>.authenticationCode(for: Array(name), using: SymmetricKey(data: key))
      let expected = code.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) } >> 1
      #expect(NameHashKey(key).hash(of: name) == expected, Seeds.again(seed))
    }
  }

  @Test("A leaf has the bytes that SwiftProtobuf writes, and reads them by itself")
  func encoding() throws {
    let entries = try Self.entries()
    var leaf = DirectoryLeaf()
    for entry in entries.sorted(by: { $0.name < $1.name }) {
      let hash = Self.key.hash(of: entry.name.bytes[...])
      try leaf.insert(entry, hash: hash, at: leaf.find(entry.name, hash: hash).index)
    }
    #expect(try leaf.bytes == DirectoryLeaf.encode(entries))
    let read = try #require(DirectoryLeaf(bytes: leaf.bytes, hashKey: Self.key))
    #expect(try Self.decoded(read) == entries)
    #expect(read.slots.map(\.byteCountMax) == entries.map { DirectorySector.byteCountMax(of: $0) })
  }

  @Test("Entries with the same hash are sorted by name")
  func sameHash() throws {
    let entries = try Self.entries()
    var leaf = DirectoryLeaf()
    for entry in entries {
      let (index, exists) = try leaf.find(entry.name, hash: 7)
      #expect(!exists)
      try leaf.insert(entry, hash: 7, at: index)
    }
    #expect(try Self.decoded(leaf) == entries.sorted { $0.name < $1.name })
    for entry in entries {
      let (index, exists) = try leaf.find(entry.name, hash: 7)
      try #require(exists)
      #expect(try leaf.remove(at: index) == entry)
    }
    #expect(leaf.isEmpty && leaf.bytes.isEmpty)
  }

  @Test("A leaf with changed or missing bytes is refused, or has the entries that SwiftProtobuf finds")
  func changedBytes() throws {
    var acceptedCount = 0
    for entry in try Self.entries() {
      let bytes = try DirectoryLeaf.encode([entry])
      var variants = bytes.indices.map { Array(bytes[..<$0]) }
      for index in bytes.indices {
        for byte in [0, 1, 0x2e, 0x2f, 0x7f, 0x80, 0xff, bytes[index] &+ 1, bytes[index] &- 1] {
          variants.append(bytes)
          variants[variants.count - 1][index] = byte
        }
      }
      for variant in variants {
        guard let leaf = DirectoryLeaf(bytes: variant, hashKey: Self.key) else { continue }
        acceptedCount += 1
        let message = try Blocktree_V1_DirectoryTreeSector(serializedBytes: variant)
        #expect(try Self.decoded(leaf) == message.entries.map { try DirectorySector.entry($0) })
      }
    }
    #expect(acceptedCount > 0)
  }

  @Test("A leaf with an unknown field is read, and one with unsorted or repeated names is refused")
  func unusualLeaves() throws {
    let entries = try Self.entries()
    // Field 15 with the number 1.
    #expect(try Self.loaded(DirectoryLeaf.encode(entries) + [0x78, 1]) == entries)
    for wrong in [Array(entries.reversed()), [entries[0], entries[0]]] {
      #expect(throws: DirectoryTreeError.malformed) { try Self.loaded(DirectoryLeaf.encode(wrong)) }
    }
  }
}
