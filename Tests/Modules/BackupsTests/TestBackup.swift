// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Crypto
import Foundation
import Inodes
import SnapshotItems
import SwiftProtobuf
import Synchronization
import TestDomains
import Testing
import Trust

@testable import Backups
@testable import BlocktreeClient
@testable import ClientFixtures

/// A backup in the formats that processes and clients write.
struct TestBackup {
  typealias Response = Blocktree_V1_BackupResponse

  var header: Blocktree_V1_BackupHeader
  /// All items in order, without the last one, which contains their numbers.
  var items: [[UInt8]]
  /// The files that lack data.
  var damagedFiles: [String] = []

  static func bytes(_ number: some FixedWidthInteger) -> [UInt8] {
    withUnsafeBytes(of: number.littleEndian, Array.init)
  }

  // MARK: Items

  /// The checksum of an item's fields, which only a store verifies.
  private static let checksum = [UInt8](repeating: 0, count: 8)

  static func record(_ inode: UInt64, version: UInt64 = 1, _ record: [UInt8]) -> [UInt8] {
    [1, 1] + self.bytes(inode) + self.bytes(version) + self.bytes(UInt32(0)) + self.bytes(UInt32(0))
      + self.bytes(UInt32(record.count)) + record + self.checksum
  }

  /// The blocks of a group, by their numbers in it, in items of at most `countMax` blocks.
  static func blocks(
    _ inode: UInt64, level: UInt8, group: UInt64, _ blocks: [UInt64: [UInt8]], countMax: Int = 64
  ) -> [[UInt8]] {
    let mask = blocks.keys.reduce(UInt64(0)) { $0 | 1 << $1 }
    var rest = blocks.sorted { $0.key < $1.key }.map(\.value)[...]
    var items: [[UInt8]] = []
    while !rest.isEmpty {
      let part = rest.prefix(countMax)
      let skipped = UInt8(blocks.count - rest.count)
      rest = rest.dropFirst(part.count)
      var item = [1, 2] + self.bytes(inode) + [level] + self.bytes(group) + self.bytes(UInt64(1)) + self.bytes(mask)
      item += [skipped] + self.bytes(UInt32(part.count)) + [UInt8](repeating: 0, count: 4 * part.count) + self.checksum
      items.append(part.reduce(into: item, +=))
    }
    return items
  }

  static func certificate(_ chain: CertificateChain) -> [UInt8] {
    [1, 5] + chain.digest.bytes + self.bytes(UInt32(chain.bytes.count)) + chain.bytes + self.checksum
  }

  /// The numbers of records, groups, sessions, results, certificates and facts.
  private var counts: [UInt64] {
    func count(_ kind: UInt8) -> UInt64 { UInt64(self.items.count { $0[1] == kind }) }
    return [count(1), UInt64(self.items.count { EncodedItem($0)?.completesGroup == true }), 0, 0, count(5), 0]
  }

  private var completeItems: [[UInt8]] { self.items + [[1, 7] + self.counts.flatMap(Self.bytes)] }

  private var trailer: Blocktree_V1_BackupTrailer {
    let (items, counts) = (self.completeItems, self.counts)
    return .with {
      $0.itemCount = UInt64(items.count)
      $0.itemByteCount = UInt64(items.reduce(0) { $0 + $1.count })
      $0.sha256 = Data(SHA256.hash(data: items.flatMap { $0 }))
      ($0.recordCount, $0.groupCount, $0.certificateCount) = (counts[0], counts[1], counts[4])
      $0.damagedFiles = self.damagedFiles
    }
  }

  // MARK: Files

  /// Messages as a process sends them: filled up to 128 KiB across the items, but not across pages.
  func responses(pageByteCount: Int = 1 << 20) -> [Response] {
    var responses = [Response.with { $0.header = self.header }]
    var current = Response()
    var pageRest = pageByteCount
    for item in self.completeItems {
      current.itemByteCounts.append(UInt32(item.count))
      var rest = item[...]
      while !rest.isEmpty {
        let part = rest.prefix(BackupItemValidator.responseByteCountMax - current.items.count)
        current.items.append(contentsOf: part)
        rest = rest.dropFirst(part.count)
        guard current.items.count == BackupItemValidator.responseByteCountMax else { continue }
        responses.append(current)
        current = Response()
      }
      pageRest -= item.count
      guard pageRest <= 0, !current.items.isEmpty else { continue }
      responses.append(current)
      (current, pageRest) = (Response(), pageByteCount)
    }
    if !current.items.isEmpty { responses.append(current) }
    return responses + [.with { $0.trailer = self.trailer }]
  }

  /// Writes a complete backup file.
  func write(to path: String, pageByteCount: Int = 1 << 20) throws {
    let writer = try BackupFileWriter(path)
    for response in self.responses(pageByteCount: pageByteCount) { try writer.write(response) }
    _ = try writer.finish()
  }

  /// Adds the backup to a store.
  func add(_ id: String, to store: BackupStore) async throws {
    var (cutter, list, lists) = (BackupCutter(), BackupPieceListBuilder(), [BackupPiece]())
    func write(_ bytes: [UInt8]) async throws -> BackupPiece {
      let piece = try #require(BackupPiece(of: bytes))
      try await store.location.write(bytes, to: StoredBackup.relativePath(of: piece))
      return piece
    }
    var pieces = self.completeItems.flatMap { cutter.add($0) }
    if let last = cutter.finish() { pieces.append(last) }
    for bytes in pieces { if let full = list.add(try await write(bytes)) { lists.append(try await write(full)) } }
    if let last = list.finish() { lists.append(try await write(last)) }
    try await store.location.write(
      try StoredBackup(self.header, lists, self.trailer).encodedDescription(), to: "\(id).backup")
  }
}

extension TestBackup {
  /// A backup of everything in a store of encrypted files.
  ///
  /// - Parameters:
  ///   - time: seconds since 1970.
  ///   - process: the process that made it.
  init(of store: SealedStore, time: Int64 = 1_800_000_000, process: String = "/node1") throws {
    self.header = .with {
      ($0.generation, $0.sectorSize) = (store.generation, UInt32(SealedStore.sectorSize))
      $0.domain = Data(store.domain.root.domain.digest.bytes)
      ($0.timeNs, $0.process) = (time * 1_000_000_000, process)
    }
    let (records, blocks) = store.state.withLock { ($0.records, $0.blocks) }
    let files = records.keys.sorted()
    self.items = try files.map { file in
      Self.record(file.inode.rawValue, try #require(records[file]).serialized())
    }
    for file in files {
      let groups = Dictionary(grouping: blocks[file] ?? [:]) { [UInt64($0.key.level), $0.key.index / 64] }
      for (group, blocks) in groups.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
        let numbered = Dictionary(uniqueKeysWithValues: blocks.map { ($0.key.index % 64, $0.value) })
        self.items += Self.blocks(
          file.inode.rawValue, level: UInt8(group[0]), group: group[1], numbered, countMax: 40)
      }
    }
    let signers = Set(
      records.values.flatMap { record in
        [record.content.signerChainDigest, record.attributes.signerChainDigest, record.links.signerChainDigest]
          + (record.acceptance.map { [$0.signerChainDigest] } ?? [])
      }
    ).sorted()
    for message in store.chains(signers.map(\.data)) {
      self.items.append(Self.certificate(try CertificateChain(message.certificates.map { Array($0) })))
    }
  }
}
