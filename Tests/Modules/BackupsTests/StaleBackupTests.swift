// SPDX-License-Identifier: Apache-2.0

import Administration
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestSupport
import Testing
import btrpc

@testable import Backups
@testable import BlocktreeClient

@Suite("Backups that may be stale")
struct StaleBackupTests {
  /// One backup a day. Each word is a log index, followed by `?` if the backup may be stale, or `!` if it lacks data.
  private static func candidates(_ series: String) -> [RetentionCandidate] {
    series.split(separator: " ").enumerated().map { day, word in
      var backup = RetentionCandidate(
        id: String(word), cluster: BackedUpCluster(domain: "d", generation: 1),
        time: Timestamp(seconds: Int64(day) * 86_400, fraction: 0))
      backup.coverage = BackupCoverage(term: 1, index: UInt64(word.prefix(1)) ?? 0, mayBeStale: word.last == "?")
      backup.lacksData = word.last == "!"
      return backup
    }
  }

  @Test(
    "No backup displaces a better one",
    arguments: [
      ("4 5 3?", 1, "4"), ("5 6 7 1? 2? 3?", 2, "1? 5"), ("4 7? 5? 6?", 1, "5?"), ("4 3? 5? 6", 1, "3? 4 5?"),
      ("7? 8? 1? 2?", 2, ""), ("4 5 3", 1, "4"), ("3 4 5! 6!", 1, "3 5!"),
    ])
  func pruning(series: String, count: Int, removed: String) {
    for retention in [BackupRetention(last: count), BackupRetention(periods: [.day: count])] {
      #expect(retention.backupsToRemove(from: Self.candidates(series)).joined(separator: " ") == removed)
    }
  }

  @Test("Files are read from a stale backup only if it has later changes, or is named", arguments: [UInt64(4), 5, 6])
  func choice(staleIndex: UInt64) async throws {
    let scratch = try Scratch()
    let store = try await BackupStore.openOrCreate(at: LocalBackupLocation("\(scratch.path)/kept"))
    for isStale in [false, true] {
      let header = Blocktree_V1_BackupHeader.with {
        ($0.generation, $0.sectorSize, $0.domain) = (1, 4_096, Data(repeating: 5, count: 32))
        ($0.timeNs, $0.index, $0.mayBeStale) = (isStale ? 2 : 1, isStale ? staleIndex : 5, isStale)
      }
      try await TestBackup(header: header, items: [TestBackup.record(1, [1])]).add(isStale ? "b" : "a", to: store)
    }
    let all = try await ReadableBackup.all(at: store.location).readable
    let domain = try #require(all.first).domain
    #expect(all.map(\.summary.mayBeStale) == [false, true])
    #expect(BackupChoice(all, of: domain).backup(of: 1)?.id == (staleIndex > 5 ? "b" : "a"))
    #expect(BackupChoice(all, of: domain, id: "b")?.backup(of: 1)?.id == "b")
  }
}
