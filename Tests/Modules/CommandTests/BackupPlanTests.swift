// SPDX-License-Identifier: Apache-2.0

import Administration
import Backups
import Trees
import BlocktreeClient
import Foundation
import TestSupport
import Testing

@testable import btrpc

@Suite("Scheduled backups")
struct BackupPlanTests {
  private static func time(_ text: String) throws -> Timestamp {
    Timestamp(seconds: Int64(try Date(text, strategy: .iso8601).timeIntervalSince1970), fraction: 0)
  }

  // MARK: Retention

  /// Daily backups at two o'clock, the last on the 22nd of December 2026, a Tuesday.
  private static func daily(_ count: Int) throws -> [Timestamp] {
    let last = try self.time("2026-12-22T02:00:00Z").seconds
    return (0..<count).map { Timestamp(seconds: last - Int64(count - 1 - $0) * 86_400, fraction: 0) }
  }

  private static func kept(_ times: [Timestamp], _ retention: BackupRetention) -> [String] {
    retention.indicesToKeep(times).sorted().map { String("\(times[$0])".prefix(10)) }
  }

  @Test("The last backup of each day, week and month is kept, as many as configured")
  func retention() throws {
    let times = try Self.daily(500)
    #expect(
      Self.kept(times, BackupRetention(periods: [.day: 3, .week: 3, .month: 3])) == [
        "2026-10-31", "2026-11-30", "2026-12-13", "2026-12-20", "2026-12-21", "2026-12-22",
      ])
    #expect(Self.kept(times, BackupRetention(periods: [.year: 5])) == ["2025-12-31", "2026-12-22"])
    #expect(Self.kept(times, BackupRetention(last: 2)) == ["2026-12-21", "2026-12-22"])
  }

  @Test("Only days with a backup count, not those on which the machine was off")
  func gaps() throws {
    let times = try ["2026-01-05", "2026-06-01", "2026-06-02", "2026-12-22"].map { try Self.time("\($0)T10:00:00Z") }
    #expect(Self.kept(times, BackupRetention(periods: [.day: 3])) == ["2026-06-01", "2026-06-02", "2026-12-22"])
    #expect(Self.kept(times, BackupRetention(periods: [.week: 2])) == ["2026-06-02", "2026-12-22"])
  }

  @Test("The latest backup is always kept, in any order of the list")
  func latest() throws {
    let times = try Self.daily(10)
    #expect(Self.kept(times.reversed(), BackupRetention()) == ["2026-12-22"])
    #expect(BackupRetention().indicesToKeep([]).isEmpty && BackupRetention().isEmpty)
    // Of two backups with the same time, one is kept.
    #expect(BackupRetention(periods: [.day: 9]).indicesToKeep([times[0], times[0]]) == [1])
  }

  @Test("Each cluster has its own retention, and the newest backup stays even if clocks are wrong")
  func others() throws {
    let clusters = [1, 2].map { BackedUpCluster(domain: "d", generation: $0) }
    let times = try Self.daily(3)
    let backups = clusters.flatMap { cluster in
      times.enumerated().map { RetentionCandidate(id: "\(cluster.generation)-\($0)", cluster: cluster, time: $1) }
    }
    let retention = BackupRetention(last: 1)
    #expect(retention.backupsToRemove(from: backups) == ["1-0", "1-1", "2-0", "2-1"])
    #expect(retention.backupsToRemove(from: backups, of: clusters[1]) == ["2-0", "2-1"])
    #expect(retention.backupsToRemove(from: backups, of: clusters[1], sparing: "2-0") == ["2-1"])
  }

  @Test("A site's backup keeps the root's backups next to it, which have its keys")
  func rootBackupsOfSite() throws {
    let backups: [RetentionCandidate] = try Self.daily(6).enumerated().map { index, time in
      let cluster: BackedUpCluster = .init(domain: "d", generation: index == 2 ? 2 : 1)
      return RetentionCandidate(id: "\(index)", cluster: cluster, time: time)
    }
    #expect(BackupRetention(last: 1).backupsToRemove(from: backups) == ["0", "4"])
  }

  @Test("The last backup before a restore stays, whether the term rises or falls")
  func backupBeforeRestore() throws {
    let terms: [UInt64] = [3, 4, 3 << 32, 3 << 32 + 1, 2 << 32, 2 << 32]
    let backups = zip(try Self.daily(6), terms).enumerated().map { index, item in
      var backup = RetentionCandidate(id: "\(index)", cluster: .init(domain: "d", generation: 1), time: item.0)
      backup.coverage = BackupCoverage(term: item.1, index: UInt64(index), mayBeStale: false)
      return backup
    }
    #expect(BackupRetention(last: 1).backupsToRemove(from: backups) == ["0", "2", "4"])
  }

  // MARK: Schedule

  @Test("A backup is due once in each period, and once after several missed ones")
  func due() throws {
    let last = try Self.time("2026-12-20T23:50:00Z").seconds
    func isDue(_ period: BackupPeriod, _ now: String) throws -> Bool {
      BackupPlan.isDue(period, last: last, now: try Self.time(now))
    }
    #expect(try !isDue(.day, "2026-12-20T23:59:59Z") && isDue(.day, "2026-12-21T00:00:00Z"))
    #expect(try isDue(.day, "2027-03-01T00:00:00Z"))
    // The last backup was made on a Sunday.
    #expect(try isDue(.week, "2026-12-21T00:00:00Z") && !isDue(.month, "2026-12-31T23:59:59Z"))
    #expect(try !isDue(.hour, "2026-12-20T23:59:59Z") && isDue(.month, "2027-01-01T00:00:00Z"))
    #expect(try BackupPlan.isDue(.year, last: nil, now: Self.time("2026-12-31T23:59:59Z")))
    // The clock was wrong at the time of the last backup.
    #expect(try isDue(.day, "2026-12-01T00:00:00Z"))
    #expect(BackupPeriod.week.periodNumber(of: Timestamp(seconds: -1, fraction: 0)) == 0)
    #expect(BackupPeriod.day.periodNumber(of: Timestamp(seconds: -1, fraction: 0)) == -1)
    // The time comes from a file and can be any number.
    #expect(BackupPeriod.day.periodNumber(of: Timestamp(seconds: .min, fraction: 0)) == -106_751_991_167_301)
  }

  // MARK: Stored plans

  @Test("The profile stores the plans, and refuses an invalid file")
  func file() throws {
    let scratch = try Scratch()
    let directory = "\(scratch.path)/profile"
    try FileManager.default.createDirectory(
      atPath: directory, withIntermediateDirectories: false, attributes: [.posixPermissions: 0o700])
    #expect(try BackupPlans.read(directory).isEmpty)
    var plan = BackupPlan(target: "/mnt/disk", since: 5)
    plan.keep = BackupRetention(last: 1, periods: [.hour: 24])
    plan.memory.problem = "it is away"
    try BackupPlans.change(directory) { $0.append(plan) }
    #expect(try BackupPlans.read(directory) == [plan])
    try "{}".write(toFile: "\(directory)/backups.json", atomically: true, encoding: .utf8)
    let error = #expect(throws: CommandFailure.self) { try BackupPlans.read(directory) }
    #expect(error?.message.contains("\"plans\" is missing") == true)
    #expect(throws: (any Error).self) { try BackupPlans.change(directory) { $0 = [] } }
    #expect(try String(contentsOfFile: "\(directory)/backups.json", encoding: .utf8) == "{}")
  }

  @Test("Plans are for the same backups if the bytes of target and directory are equal, also in a URI")
  func purposes() {
    func plan(_ target: String, _ path: String?) -> BackupPlan {
      var plan = BackupPlan(target: target, since: 5)
      plan.path = path
      return plan
    }
    let domain = "bt://ztn46f5yexsfi5coiqpvxajplrv53pdskokyzmntfpmjxalmrgoa"
    #expect(plan("/a", "/b c").hasSameClusterAndTarget(as: plan("/a", "\(domain)/b%20c")))
    #expect(plan("/a", "/").hasSameClusterAndTarget(as: plan("/a", "\(domain)/")))
    #expect(!plan("/a", "/").hasSameClusterAndTarget(as: plan("/a", nil)))
    #expect(!plan("/Caf\u{e9}", "/").hasSameClusterAndTarget(as: plan("/Cafe\u{301}", "/")))
    #expect(!plan("/a", "/Caf\u{e9}").hasSameClusterAndTarget(as: plan("/a", "/Cafe\u{301}")))
  }

  @Test("Of several clusters with the same target, only the one that was backed up there has its backups")
  func sharedTarget() {
    var plans = [nil, "/site"].map { path in
      var plan = BackupPlan(target: "/a", since: 5)
      plan.path = path
      return plan
    }
    #expect(plans.map { $0.hasBackups(of: 1) } == [false, false])
    plans[0].memory.generation = 1
    #expect(plans.map { $0.hasBackups(of: 1) } == [true, false])
    #expect(!plans[0].hasBackups(of: 2))
  }

  @Test("A target folder or directory is stored as an absolute path, so that timers find it")
  func targets() {
    let domain = "ztn46f5yexsfi5coiqpvxajplrv53pdskokyzmntfpmjxalmrgoa"
    #expect(BackupTarget(argument: "/mnt/disk/") == .folder("/mnt/disk"))
    #expect(BackupTarget(argument: "disk") == .folder("\(FileManager.default.currentDirectoryPath)/disk"))
    #expect(BackupTarget(argument: "bt:///home/kept") == .directory("/home/kept", domain: nil))
    #expect(BackupTarget(argument: "bt://\(domain)/kept") == .directory("/kept", domain: domain))
    for target in [
      "/mnt/disk", "/100%", "bt:///home/kept", "bt:///100%", "bt://\(domain)/kept", "bt://\(domain)/my files",
      "bt://\(domain)/100%25", "bt://\(domain)/a%2541",
    ] {
      #expect(BackupTarget(argument: target)?.text == target)
    }
    for wrong in ["", "-", "bt://elsewhere/kept"] { #expect(BackupTarget(argument: wrong) == nil) }
  }

  @Test("Stored targets with unencoded percent signs lead to the same directory")
  func earlierTargets() throws {
    let scratch = try Scratch()
    let domain = "bt://ztn46f5yexsfi5coiqpvxajplrv53pdskokyzmntfpmjxalmrgoa"
    let targets = [
      ("/100%", "/100%"), ("bt:///100%", "bt:///100%"), ("\(domain)/my files", "\(domain)/my files"),
      ("\(domain)/100%", "\(domain)/100%25"), ("\(domain)/a%41", "\(domain)/a%2541"),
    ]
    try BackupPlans.change(scratch.path) { $0 = targets.map { BackupPlan(target: $0.0, since: 5) } }
    for _ in 0..<2 {
      #expect(try BackupPlans.read(scratch.path).map(\.target) == targets.map(\.1))
      // This stores the present form.
      try BackupPlans.change(scratch.path) { _ in }
    }
  }

  @Test("A backup from a clock that was ahead does not displace the latest one")
  func retentionAfterClockAhead() throws {
    let now = try Self.time("2026-12-22T12:00:00Z")
    let cluster = BackedUpCluster(domain: "d", generation: 1)
    let backups = try ["2031-01-01", "2026-12-21", "2026-12-22"].map { day in
      RetentionCandidate(id: day, cluster: cluster, madeAt: try Self.time("\(day)T10:00:00Z").nanoseconds, now: now)
    }
    #expect(BackupRetention(last: 1).backupsToRemove(from: backups) == ["2026-12-21"])
    #expect(BackupRetention(periods: [.day: 2]).backupsToRemove(from: backups).isEmpty)
  }

  @Test("A clock that is behind prunes no more backups than the right one")
  func retentionWithClockBehind() throws {
    let now: Timestamp = try Self.time("2020-01-01T00:00:00Z")
    let cluster: BackedUpCluster = .init(domain: "d", generation: 1)
    let backups: [RetentionCandidate] = try Self.daily(5).enumerated().map { index, time in
      RetentionCandidate(id: "\(index)", cluster: cluster, madeAt: time.nanoseconds, now: now)
    }
    #expect(BackupRetention(periods: [.day: 4]).backupsToRemove(from: backups) == ["0"])
  }

  @Test("A backup from a clock that was ahead does not count as the latest")
  func clockAhead() {
    let now = Timestamp(seconds: 1_700_000_000, fraction: 0)
    func time(_ seconds: Int64) -> Int64 { (now.seconds + seconds) * 1_000_000_000 }
    let times = [time(400 * 86_400), time(-86_400), time(60), time(-5)]
    let order = times.sorted { BackupStore.sortKey(of: $0, now: now) < BackupStore.sortKey(of: $1, now: now) }
    // The clocks of several machines differ slightly.
    #expect(order == [times[0], times[1], times[3], times[2]])
  }
}
