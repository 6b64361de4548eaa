// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import TestSupport
import Testing
import Trust

@testable import Backups
@testable import BlocktreeClient

@Suite("Backups by differences")
struct BackupDifferenceTests {
  /// Makes a backup of numbered ranges, and returns those that the cache did not know. Each tenth ends a file.
  private func unknown(of numbers: [UInt8], at place: LocalBackupLocation, finishes: Bool = true) async throws
    -> [UInt8]
  {
    let cache = try await BackupRangeCache(at: place, domain: DomainID(digest: .zero), generation: 1)
    var unknown: [UInt8] = []
    for number in numbers {
      let digest = try #require(Digest32(bytes: [0, number % 10] + [UInt8](repeating: number, count: 30)))
      let entry = BackupRangeCache.Entry(piece: try #require(BackupPiece(of: [number])), modified: -Int64(number))
      let found = try await cache.entry(key: [number], digest: digest)
      if found == nil { unknown.append(number) } else { #expect(found == entry) }
      try await cache.add(entry, key: [number], digest: digest)
    }
    if finishes { try await cache.finish() }
    return unknown
  }

  @Test("The cache follows added and removed ranges, survives an interruption, and ignores damaged files")
  func cache() async throws {
    let scratch = try Scratch()
    let place = LocalBackupLocation(scratch.path)
    let all: [UInt8] = Array(1...45)
    _ = try await self.unknown(of: Array(1...25), at: place, finishes: false)
    #expect(try await self.unknown(of: all, at: place) == Array(21...45))
    let removed: [UInt8] = [1, 10, 21, 40, 45]
    #expect(try await self.unknown(of: all.filter { !removed.contains($0) }, at: place) == [])
    #expect(try await self.unknown(of: all, at: place) == removed)
    let folder = "ranges/\(DomainID(digest: .zero))-1"
    #expect(try await place.list(folder) == ["01", "0b", "15", "1f", "29"])
    let bytes = try #require(try await place.readWhole("\(folder)/29", limit: 1_000))
    for index in bytes.indices {
      var changed = bytes
      changed[index] ^= 1
      #expect(BackupRangeCache.decode(changed).isEmpty && BackupRangeCache.decode(Array(bytes[..<index])).isEmpty)
    }
    try await place.write([1], to: "\(folder)/29")
    #expect(try await self.unknown(of: all, at: place) == Array(41...45))
  }

  @Test("A backup with only the digest of its outlines is verified by it, and exported with the whole digest")
  func outlineDigest() async throws {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    let header = Blocktree_V1_BackupHeader.with {
      ($0.generation, $0.sectorSize, $0.domain) = (1, 4_096, Data(count: 32))
    }
    let item: [UInt8] = [1, 7] + [UInt8](repeating: 0, count: 56)
    let bytes: [UInt8] = [58, 0, 0, 0] + item
    let piece = try #require(BackupPiece(of: bytes))
    var trailer = Blocktree_V1_BackupTrailer.with {
      ($0.itemCount, $0.itemByteCount, $0.outlineSha256) = (1, 58, Data(Digest32(sha256: item).bytes))
    }
    let sink = BackupSink(store, progress: nil)
    try await sink.begin(header)
    _ = try await sink.registerAndReportMissing(ranges: [.with { ($0.key, $0.digest) = (Data([7]), Data(count: 32)) }])
    _ = try await sink.registerAndReportMissing([(piece, true)])
    try await sink.write([(piece, bytes)])
    let description = try await sink.finish(header, trailer).encodedDescription()
    #expect(try await store.location.list("ranges") == nil, "a piece that lacks data must not be remembered")
    #expect(description.starts(with: BackupFormat.beginning(3)))
    let backup = try StoredBackup(description, path: "a")
    #expect(try await store.readItems(backup) { _ in }.trailer.sha256 == trailer.outlineSha256)
    #expect(try await store.export(backup, toFile: "\(scratch.path)/saved") == backup.summary)
    trailer.outlineSha256[0] ^= 1
    let wrong = try StoredBackup(header, backup.listPieces, trailer)
    for adds in [true, false] {
      await #expect(throws: BlocktreeError.self) { try await store.readItems(wrong, addsItemDigest: adds) { _ in } }
    }
  }
}
