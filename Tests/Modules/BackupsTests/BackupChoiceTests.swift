// SPDX-License-Identifier: Apache-2.0

import Trees
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestSupport
import Testing
import btrpc

@testable import Backups
@testable import BlocktreeClient

@Suite("The choice of a backup by time")
struct BackupChoiceTests {
  private static let now = Timestamp(seconds: 1_000_000, fraction: 0)

  /// Backups in a store, by their ids: generation and time in seconds.
  private static func backups(_ made: KeyValuePairs<String, (UInt64, Int64)>) async throws -> [ReadableBackup] {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    for (id, (generation, time)) in made {
      let header = Blocktree_V1_BackupHeader.with {
        ($0.generation, $0.sectorSize, $0.domain) = (generation, 4_096, Data(repeating: 5, count: 32))
        ($0.timeNs, $0.process) = (time * 1_000_000_000, "/node1")
      }
      try await TestBackup(header: header, items: [TestBackup.record(1, [1])]).add(id, to: store)
    }
    return try await ReadableBackup.all(at: store.location).readable
  }

  @Test("The last backup that is old enough is chosen, for each cluster")
  func times() async throws {
    let all = try await Self.backups([
      "a": (1, 100), "b": (1, 200), "c": (2, 150), "d": (1, 300), "future": (1, 9_999_999),
    ])
    let domain = try #require(all.first).domain
    func chosen(_ limit: Int64?) -> [String?] {
      let choice = BackupChoice(
        all, of: domain, notAfter: limit.map { Timestamp(seconds: $0, fraction: 0) }, now: Self.now)
      return [choice.backup(of: 1)?.id, choice.backup(of: 2)?.id]
    }
    // A backup from the future was made with a wrong clock, and counts as the oldest.
    #expect(chosen(nil) == ["d", "c"] && chosen(299) == ["b", "c"] && chosen(200) == ["b", "c"])
    #expect(chosen(149) == ["a", nil] && chosen(99) == [nil, nil])
    #expect(BackupChoice(all, of: "other", now: Self.now).generations.isEmpty)
  }

  @Test("With a named backup, those of other clusters are from the same time")
  func named() async throws {
    let all = try await Self.backups([
      "a": (1, 10_000), "b": (2, 10_005), "c": (1, 100_000), "d": (2, 100_005), "e": (2, 50_000),
    ])
    let domain = try #require(all.first).domain
    func chosen(_ id: String) -> [String?] {
      let choice = BackupChoice(all, of: domain, id: id, now: Self.now)
      return [choice?.backup(of: 1)?.id, choice?.backup(of: 2)?.id]
    }
    #expect(chosen("a") == ["a", "b"] && chosen("c") == ["c", "d"] && chosen("e") == ["a", "e"])
    #expect(BackupChoice(all, of: domain, id: "none", now: Self.now) == nil)
    let each = BackupChoice.each(of: all, of: domain, now: Self.now)
    #expect(
      each.map { $0.backup(of: 1)?.id } == ["a", "a", "c"] && each.map { $0.backup(of: 2)?.id } == ["b", "e", "d"])
  }

  @Test("A named backup goes with those of its own run", arguments: [(10, 2), (86_400, 7_200), (86_400, -2)])
  func runs(interval: Int, delay: Int) async throws {
    func times(after start: Int) -> [Int64] { (0..<3).map { (run: Int) -> Int64 in Int64(start + run * interval) } }
    let (root, a, b) = (times(after: 1_000), times(after: 1_000 + delay), times(after: 1_001 + delay))
    let all = try await Self.backups([
      "root0": (1, root[0]), "a0": (2, a[0]), "b0": (3, b[0]),
      "root1": (1, root[1]), "a1": (2, a[1]), "b1": (3, b[1]),
      "root2": (1, root[2]), "b2": (3, b[2]),
    ])
    let domain = try #require(all.first).domain
    let runs = [["root0", "a0", "b0"], ["root1", "a1", "b1"], ["root2", "a1", "b2"]]
    func ids(_ choice: BackupChoice) -> [String] { choice.generations.compactMap { choice.backup(of: $0)?.id } }
    for backup in all {
      let choice = try #require(BackupChoice(all, of: domain, id: backup.id, now: Self.now))
      #expect(ids(choice) == runs.first { $0.contains(backup.id) }, "\(backup.id)")
    }
    #expect(BackupChoice.each(of: all, of: domain, now: Self.now).map(ids) == runs)
  }

  @Test("A time is understood as a person means it, up to its last moment")
  func pastTimes() throws {
    func seconds(_ text: String) -> Int64? { PastTime(argument: text)?.end(now: Self.now).seconds }
    // 2026-12-20T00:00:00Z.
    let day: Int64 = 1_797_724_800
    #expect(seconds("2026-12-20T14:30Z") == day + 14 * 3_600 + 30 * 60 + 59)
    #expect(seconds("2026-12-20T02-00-05Z") == day + 2 * 3_600 + 5)
    #expect(seconds("2026-12-20Z") == day + 86_399 && seconds("2024-02-29Z") != nil)
    #expect(seconds("3d") == 1_000_000 - 3 * 86_400 && seconds("90m") == 1_000_000 - 5_400)
    for text in ["yesterday", "today", "2026-12-20"] {
      let end = try #require(PastTime(argument: text)).end(now: Self.now)
      #expect(Format.time(end, seconds: true).hasSuffix("23:59:59") && end.fraction == 999_999_999, "\(text)")
    }
    let exact = Timestamp(seconds: day, fraction: 12_345)
    #expect(PastTime(argument: "\(exact)")?.end(now: Self.now) == exact)
    let wrong = [
      "2026-12-20.5", "2026-12-20T10:00:00.Z", "2026-12-20T10:00:00.1234567890Z",
      "", "never", "d", "-1d", "+1d", "1y", "9999999d", "2026", "2026-12", "2026-13-01", "2026-02-30", "2026-12-20T",
      "T", "2026-12-20T25:00", "2026-12-20T10", "2026-12-20T10:00:00:00", "12-20-2026", "1969-01-01",
      "2026-12-20 10:00 10:00",
    ]
    for text in wrong { #expect(PastTime(argument: text) == nil, "\(text)") }
  }
}
