// SPDX-License-Identifier: Apache-2.0

import Inodes
import SectorStore
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

extension Person {
  fileprivate func owner(of file: String) async throws -> String { try await "\(self.attributes(file).rules.owner)" }

  /// Runs the pending handovers, and returns the problems of all so far.
  @discardableResult
  fileprivate func handOver() async -> [String] {
    if let leader = self.filesystem.member { await self.filesystem.parts.tasks.loadHandovers(as: leader) }
    if let task = self.filesystem.tasks.startNext() { await self.filesystem.runDueTasks(from: task) }
    return self.filesystem.tasks.all.filter { $0.record.kind == .handover }.map(\.figures.problem)
  }

  /// Whether the schedule begins another task, which would walk a folder.
  fileprivate func beginsHandover() async -> Bool {
    if let leader = self.filesystem.member { await self.filesystem.parts.tasks.loadHandovers(as: leader) }
    await self.filesystem.parts.tasks.handovers.addDueSiteTasks(to: self.filesystem.tasks, in: self.filesystem)
    return self.filesystem.tasks.hasUnfinishedTasks
  }

  /// Sets this person's quota, and returns the sectors in use.
  @discardableResult
  fileprivate func limit(to sectorCount: UInt64, in site: SectorCluster? = nil) async throws -> UInt64? {
    let (member, owner) = try (#require(site ?? self.filesystem.member), #require(self.request.caller.path))
    try await member.quotas.setQuota(ofOwner: owner, limit: sectorCount * 4_096)
    while member.store.hasUncountedQuotas { try await member.quotas.countNextInodesForQuotas() }
    return try await member.quotas.all().first { $0.path == owner.bytes }.map { $0.used / 4_096 }
  }
}

@Suite("Folders that leave a share")
struct HandoverTests: TeamSuite {
  @Test("The mover pays for the files and their versions, also in the trash", arguments: [false, true])
  func charges(isRemoved: Bool) async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.mkdir("/p/team/d", "/p/team/d/e")
      try await bob.save("/p/team/d/e/f", 1, 2)
      try await ann.move("/p/team/d", "/p/d")
      if isRemoved { try await ann.remove("/p/d") }
      #expect(try await bob.limit(to: 100) == 4)
      #expect(await ann.handOver() == [""])
      #expect(try await bob.limit(to: 100) == 0)
      if isRemoved { return }
      #expect(try await ann.attributes("/p/d").share == Share(manager: path("/ann"), isAutomatic: true))
      #expect(try await ann.kept(in: "/p/d/e", of: "f").keys.sorted() == [1])

      try await bob.save("/p/team/later", 3)
      try await ann.move("/p/team/later", "/p/d/e/later")
      await ann.handOver()
      #expect(try await bob.limit(to: 100) == 0)
      #expect(try await ann.change("/p/d", .end).info.share == nil)
    }
  }

  @Test("A share that the owner of / ends returns to its manager", arguments: [false, true])
  func ended(hasForeignFile: Bool) async throws {
    try await self.with { ann, bob, owner, _ in
      try await (hasForeignFile ? bob : ann).save("/p/team/f", 1)
      #expect(try await owner.change("/p/team", .end).info.share?.manager == (hasForeignFile ? path("/ann") : nil))
      await ann.handOver()
      #expect(try await ann.owner(of: "/p/team/f") == "/ann")
      #expect(try await [ann.read("/p/team/f"), bob.read("/p/team/f")] == [1, nil])
    }
  }

  @Test("The leader above a storage-only site hands its folders over, also after a restart", arguments: [false, true])
  func storageOnlySite(restarts: Bool) async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (ann, bob) = try await Self.team(at: site)
      try await bob.save("/site/p/team/f", 1)
      try await ann.change("/site/p/team", .end)
      let leader = restarts ? try await site.anotherRootFilesystem() : site.rootFilesystem
      let schedule = leader.parts.tasks.handovers
      if restarts { try await schedule.sites.survey(leader, as: #require(leader.member)) }
      for _ in 0..<2 {
        await schedule.addDueSiteTasks(to: leader.tasks, in: leader)
        #expect(await Person("/ann", leader).handOver() == [""])
      }
      #expect(try await ann.owner(of: "/site/p/team/f") == "/ann")
      #expect(schedule.sites.folders.isEmpty)
    }
  }

  @Test("Hard links, nested shares and closed items keep their owners")
  func skipped() async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.mkdir("/p/own", mode: 0o700)
      try await bob.save("/p/own/f", 1, 2)
      try await bob.move("/p/own", "/p/team/d")
      try await ann.mkdir("/p/team/d/inner")
      try await ann.share("/p/team/d/inner", "/bob")
      for name in ["inner/f", "linked"] { try await bob.save("/p/team/d/\(name)", 3) }
      try await bob.link("/p/team/d/linked", "/p/team/link")
      try await ann.move("/p/team/d", "/p/d")
      #expect(await ann.handOver() == [""])
      #expect(try await ann.owner(of: "/p/d/f") == "/ann")
      #expect(try await bob.limit(to: 100) == 3)
      #expect(try await ann.kept(in: "/p/d").isEmpty)
    }
  }

  @Test("The task takes nothing, and walks no more, until all files fit the mover's quota")
  func quota() async throws {
    try await self.with { ann, bob, _, _ in
      try await bob.mkdir("/p/team/d")
      // With the directory and the version, Bob has six sectors.
      for number in 0..<3 { try await bob.save("/p/team/d/\(number)", 1) }
      try await bob.save("/p/team/d/f", 1, 2)
      // Her trash stays, and takes one sector.
      try await ann.save("/p/old", 1)
      try await ann.remove("/p/old")
      try await ann.move("/p/team/d", "/p/d")
      #expect(try await ann.limit(to: 4) == 2)
      #expect(await ann.handOver() == [Self.problem])
      #expect(ann.filesystem.tasks.all.last?.figures.bytesTotal == 6 * 4_096)
      for limit: UInt64 in 4...7 {
        #expect(try await ann.limit(to: limit) == 2)
        #expect(await !ann.beginsHandover())
      }
      #expect(try await bob.limit(to: 100) == 6)
      try await ann.limit(to: 8)
      #expect(await ann.handOver() == [""])
      #expect(try await bob.limit(to: 100) == 0)
      #expect(try await ann.kept(in: "/p").keys.contains(1))
    }
  }

  @Test("A folder at a storage-only site waits for the mover's quota there")
  func quotaAtSite() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let (ann, bob) = try await Self.team(at: site)
      for name in ["f", "g"] { try await bob.save("/site/p/team/\(name)", 1) }
      try await ann.limit(to: 2, in: site.site)
      try await ann.change("/site/p/team", .end)
      #expect(await ann.beginsHandover())
      #expect(await ann.handOver() == [Self.problem])
      #expect(await !ann.beginsHandover())
      #expect(try await ann.limit(to: 3, in: site.site) == 1)
      #expect(await ann.beginsHandover())
      #expect(await ann.handOver() == [""])
      #expect(try await bob.limit(to: 100, in: site.site) == 0)
    }
  }

  @Test("The task pauses if space runs out after it has begun, and counts the rest")
  func pause() async throws {
    try await self.with { ann, bob, _, domain in
      for number in 0..<40 { try await bob.save("/p/team/\(number)", 1) }
      try await ann.limit(to: 41)
      let (folder, gate) = (try await ann.change("/p/team", .end).info.fileID, Gate())
      gate.beforeAnswer.withLock { $0 = { _ = try? await ann.limit(to: 38) } }
      let cost = try await Self.run(folder, in: self.gateway(to: ann.filesystem, gate, domain))
      #expect(try await bob.limit(to: 100) == 8)
      #expect([7, 8].map { cost?.isCovered(by: $0 * 4_096) } == [false, true])
    }
  }

  @Test("A hundred files take five commits")
  func batches() async throws {
    try await self.with { ann, bob, _, domain in
      for number in 0..<100 { try await bob.save("/p/team/\(number)", 1) }
      let (folder, gate) = (try await ann.change("/p/team", .end).info.fileID, Gate())
      try await Self.run(folder, in: self.gateway(to: ann.filesystem, gate, domain))
      #expect(gate.passed == 5)
    }
  }

  /// The command comes between two requests of the task. A crash ends the task there, and another service continues.
  @Test("No command or crash during the task gives access, or takes a file that has left the folder")
  func interleaved() async throws {
    try await self.with { ann, bob, owner, domain in
      var interruptedCount = 0
      let seeds = Seeds.first(100, quick: 20)
      for seed in seeds {
        var random = SeededRandom(seed: seed)
        let (shared, top, gate) = ("/p/team/\(seed)", "/p/\(seed)", Gate())
        try await bob.mkdir(shared, "\(shared)/e")
        for file in ["\(shared)/f", "\(shared)/e/f"] {
          try await bob.save(file, 1, mode: 0o666)
          if random.chance(60) { try await bob.grant(file, to: "/bob", withKey: random.chance(50)) }
        }
        try await ann.move(shared, top)
        let commands: [(file: String, staysPrivate: Bool, run: @Sendable () async throws -> Void)] = [
          ("\(shared)/e/f", false, { try await ann.move(top, shared) }),
          ("\(shared)/f", false, { try await ann.move("\(top)/e", shared) }),
          (shared, false, { try await ann.move("\(top)/e/f", shared) }),
          (shared, false, { try await ann.link("\(top)/e/f", shared) }),
          ("\(top)/e/f", false, { try await ann.share(top, "/bob") }),
          ("\(top)/e/f", false, { try await ann.share("\(top)/e", "/bob") }),
          ("\(top)/a", true, { try await ann.move("\(top)/e/f", "\(top)/a") }),
          ("\(top)-e/f", true, { try await ann.move("\(top)/e", "\(top)-e") }),
          ("\(top)/e/f", true, { try await ann.change(top, .end) }),
        ]
        let (command, crashes) = (commands[random.number(0...commands.count - 1)], random.chance(50))
        let (owners, report) = AsyncStream.makeStream(of: String.self)
        let interrupt: @Sendable () async -> Void = {
          await #expect(throws: Never.self, "\(Seeds.again(seed))") {
            let read = try await [bob.read("\(top)/f"), bob.read("\(top)/e/f")]
            if read != [nil, nil] { throw TestError("Bob has gained access.") }
            try await command.run()
            report.yield(try await owner.owner(of: command.file))
          }
          report.finish()
          if crashes { gate.refuse(.internalFault("crash")) }
        }
        let service = try await self.gateway(to: ann.filesystem, gate, domain)
        gate.interrupt(after: random.number(0...35), interrupt)
        _ = try? await Self.run(ann.attributes(top).fileID, in: service)
        if gate.endInterruption() { interruptedCount += 1 } else { await interrupt() }
        #expect(await ann.handOver().allSatisfy { $0.isEmpty }, "\(Seeds.again(seed))")
        for await former in owners {
          #expect(
            try await owner.owner(of: command.file) == (command.staysPrivate ? "/ann" : former), "\(Seeds.again(seed))")
        }
        #expect(try await bob.read(command.file) == (command.staysPrivate ? nil : 1), "\(Seeds.again(seed))")
        #expect(try await Person("/cy", ann.filesystem).read(command.file) == nil)
      }
      #expect(interruptedCount >= seeds.count / 2)
      let member = try #require(ann.filesystem.member)
      #expect(try ShareIndex(member).handovers().isEmpty)
    }
  }

  private static let problem: String = "the files do not fit the quota of /ann, so they still count for /bob"

  /// Ann shares `/site/p/team` with Bob.
  private static func team(at site: DelegatedSite) async throws -> (ann: Person, bob: Person) {
    for name in ["/ann", "/bob"] { try await site.rootFilesystem.add(site.domain.principal(.user, name)) }
    let ann: Person = Person("/ann", site.rootFilesystem)
    try await Person("/owner", site.rootFilesystem).mkdir("/site/p")
    try await ann.mkdir("/site/p/team")
    try await ann.share("/site/p/team", "/bob")
    return (ann, Person("/bob", site.rootFilesystem))
  }

  @discardableResult
  private static func run(_ folder: FileID, in service: Filesystem) async throws -> HandoverCost? {
    try await Handover.run(
      folder, TaskProgress(.init(kind: .handover, path: .root, file: folder, started: 0)), in: service)?.cost
  }
}
