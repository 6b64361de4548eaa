// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

/// A random source that a test controls.
private final class Dice: Sendable {
  private let isHit = Atomic(false)

  /// Makes the next commit retire its key.
  func hit() { self.isHit.store(true, ordering: .relaxed) }

  var wear: KeyUsageLimit {
    KeyUsageLimit { self.isHit.exchange(false, ordering: .relaxed) ? 0 : .max }
  }
}

extension Filesystem {
  fileprivate func record(_ text: String) async throws -> InodeRecord {
    let file = try await self.stat(path(text), follow: false, for: InProcessDomain.owner).fileID
    return try await #require(self.sectors.record(file))
  }

  /// Waits until the file's key has this epoch.
  fileprivate func wait(_ text: String, for epoch: UInt32) async throws {
    while try await self.record(text).content.part.keyEpoch != epoch { try await Task.sleep(for: .milliseconds(5)) }
  }
}

@Suite("Keys that have sealed enough data", .timeLimit(.minutes(5)))
struct KeyUsageLimitTests {
  @Test("The chance to retire a key is proportional to the amount of sealed data", arguments: [1, 256, 1 << 28])
  func chance(count: Int) {
    let last = UInt64(count) - 1
    #expect(KeyUsageLimit { last }.randomlyEndsKey(afterSealing: count))
    #expect(KeyUsageLimit { last + 1 << 28 }.randomlyEndsKey(afterSealing: count))
    #expect(!KeyUsageLimit { last + 1 }.randomlyEndsKey(afterSealing: count) || count == 1 << 28)
    #expect(!KeyUsageLimit { 0 }.randomlyEndsKey(afterSealing: 0))
  }

  @Test("Worn keys of files, directories and the root directory are replaced", arguments: ["/docs/a", "/docs", "/"])
  func replaced(place: String) async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let dice = Dice()
        let filesystem = try await domain.filesystem(group, wear: dice.wear)
        try await filesystem.makeDirectory("/docs")
        let content = (0..<20_000).map { UInt8(truncatingIfNeeded: $0 / 7) }
        try await filesystem.put("/docs/a", content)
        #expect(try await filesystem.record(place).content.part.keyEpoch == 1)
        dice.hit()
        // Each of these operations changes only the contents of the place.
        switch place {
        case "/": try await filesystem.makeDirectory("/more")
        case "/docs": _ = try await filesystem.remove("/docs/a")
        default: _ = try await filesystem.write([1], to: path(place), at: 0, filesystem.asOwner)
        }
        try await filesystem.wait(place, for: 2)
        // The new key works, here and in a restarted service.
        try await filesystem.put("/docs/b", content)
        if place == "/docs/a" {
          _ = try await filesystem.write([2], to: path(place), at: 5_000, filesystem.asOwner)
          var expected = content
          expected[0] = 1
          expected[5_000] = 2
          #expect(try await domain.filesystem(group).get(place) == expected)
        }
        #expect(try await domain.filesystem(group).get("/docs/b") == content)
        // Data sealed under the old key is resealed.
        #expect(try group.tasks.all().count == 1)
      }
    }
  }

  @Test("A long upload changes its key on the way")
  func upload() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        // A piece has 512 sectors, so each key is used for two pieces.
        let filesystem = try await domain.filesystem(group, wear: KeyUsageLimit(uploadSectorsMax: 1_024) { .max })
        let content = makeBytes((11 << 20) + 77) { UInt8(truncatingIfNeeded: $0 / 4_099) }
        try await filesystem.put("/long", content)
        let record = try await filesystem.record("/long")
        #expect(record.content.part.keyEpoch == 3)
        var tree = IntegrityTree(record.content.part)
        try await filesystem.content.loadTreeNodes(&tree, for: 0..<2_817, of: record.fileID, version: record.version)
        let epochs = try (0..<UInt64(2_817)).map { try tree.leaf(at: $0).epoch }
        #expect((1...3).map { epoch in epochs.count { $0 == epoch } } == [1_024, 960, 833])
        #expect(try await domain.filesystem(group).get("/long") == content)
      }
    }
  }

  @Test("A file with many holes changes its key on the way")
  func holes() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group, wear: KeyUsageLimit(uploadSectorsMax: 8) { .max })
        var upload = try await filesystem.beginUpload(
          path("/sparse"), mode: Mode(truncating: 0o600), mustBeNew: true, filesystem.asOwner)
        // A single sector between two holes.
        let sector = (0..<4_096).map { UInt8(truncatingIfNeeded: $0 / 7) }
        for _ in 0..<20 {
          try await upload.append(sector)
          try await upload.append(zeros: 4_096)
        }
        _ = try await upload.finish(modified: nil)
        let record = try await filesystem.record("/sparse")
        var tree = IntegrityTree(record.content.part)
        try await filesystem.content.loadTreeNodes(&tree, for: 0..<40, of: record.fileID, version: record.version)
        let epochs = try stride(from: UInt64(0), to: 40, by: 2).map { try tree.leaf(at: $0).epoch }
        #expect((1...3).map { epoch in epochs.count { $0 == epoch } } == [8, 8, 4])
        let content = (0..<20).flatMap { _ in sector + [UInt8](repeating: 0, count: 4_096) }
        #expect(try await domain.filesystem(group).get("/sparse") == content)
      }
    }
  }
}
