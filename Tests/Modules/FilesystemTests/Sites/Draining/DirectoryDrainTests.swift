// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import struct Synchronization.Atomic
import Support
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

@Suite("Draining a delegated directory", .timeLimit(.minutes(15)))
struct DirectoryDrainTests {
  /// Creates at least one inode of each kind.
  static func fill(_ site: DelegatedSite, largeByteCount: Int = 3 << 20) async throws {
    let filesystem = site.siteFilesystem
    let request = filesystem.asOwner
    try await filesystem.put("/site/empty", [])
    try await filesystem.put("/site/small", [1, 2, 3], mode: 0o640)
    try await filesystem.put("/site/middle", pattern(1, 70_000))
    try await filesystem.put("/site/large", pattern(2, largeByteCount + 5))
    try await filesystem.makeDirectory("/site/d", mode: 0o750)
    try await filesystem.makeDirectory("/site/d/e")
    try await filesystem.makeDirectory("/site/d/none", mode: 0o700)
    for number in 0..<70 { try await filesystem.put("/site/d/e/f\(number)", [UInt8(number)]) }
    _ = try await filesystem.makeLink(path("/site/small"), as: path("/site/d/link"), request)
    _ = try await filesystem.makeLink(path("/site/d/e/f1"), as: path("/site/d/e/again"), request)
    _ = try await filesystem.makeSymbolicLink(path("/site/d/up"), target: Array("../small".utf8), request)
    _ = try await filesystem.makeSymbolicLink(path("/site/out"), target: Array("/elsewhere".utf8), request)
    _ = try await filesystem.truncate(path("/site/d/hole"), creating: filesystem, to: 400_000)
    var change = AttributeChange()
    change.modified = 1_000_000_000
    change.accessed = 2_000_000_000
    _ = try await filesystem.setAttributes(path("/site/middle"), follow: false, change, request)
    change.access = [AccessEntry(.principal(path("/ann")), [.read, .write])]
    _ = try await filesystem.setAttributes(path("/site/d/e"), follow: false, change, request)
    try await filesystem.add(site.domain.principal(.user, "/site/d/ann"))
  }

  @Test("Draining preserves every kind of inode, and moves it to the cluster above")
  func everything() async throws {
    try await DelegatedSite.with(before: { root in
      try await root.put("/site/old", [9])
      try await root.put("/elsewhere", [8])
    }) { site in
      try await Self.fill(site)
      let image = try await site.image(by: site.siteFilesystem)
      #expect(image.nodes["/site/small"]?.links == 2)
      #expect(site.root.credentials.entry(path("/site/d/ann")) == nil)
      let file = try await site.rootFilesystem.checkDrain(DelegatedSite.path, for: InProcessDomain.owner).file
      #expect(try await file == site.directory)
      let progress = try await site.drain()
      try await site.expectTakenBack(image)
      let figures = progress.figures
      #expect(figures.inodesDone == figures.inodesTotal)
      #expect(figures.bytesDone == figures.bytesTotal)
      #expect(figures.bytesTotal > 3 << 20)
      for name in image.nodes.keys {
        let info = try await site.rootFilesystem.stat(path(name), follow: false, for: InProcessDomain.owner)
        #expect(info.fileID.generation == .root, "\(name)")
      }
      // Two names of one file still lead to the same file.
      func id(_ text: String) async throws -> FileID {
        try await site.rootFilesystem.stat(path(text), follow: false, for: InProcessDomain.owner).fileID
      }
      #expect(try await id("/site/small") == id("/site/d/link"))
      #expect(try await id("/site/d/e/f1") == id("/site/d/e/again"))
      #expect(site.root.credentials.entry(path("/site/d/ann")) != nil)
      // Both services can write to the directory.
      for (number, filesystem) in [site.rootFilesystem, site.siteFilesystem].enumerated() {
        try await filesystem.put("/site/new\(number)", [7])
        try await filesystem.put("/site/d/new\(number)", [7])
        try await filesystem.move("/site/new\(number)", to: "/site/d/moved\(number)")
        #expect(try await filesystem.get("/site/d/moved\(number)") == [7])
        #expect(try await filesystem.get("/site/d/up") == [1, 2, 3])
      }
      // The directory's process can be removed now.
      try await site.rootFilesystem.removeCredential("/site/nas1")
      #expect(try await !site.rootFilesystem.names("/site").contains("nas1"))
      await #expect(throws: FilesystemError.drainRefused(.notDelegated)) {
        try await site.rootFilesystem.checkDrain(DelegatedSite.path, for: InProcessDomain.owner)
      }
      // Draining again changes nothing.
      _ = try await site.rootFilesystem.drain(DelegatedSite.path, file, from: nil, try await site.progress())
    }
  }

  @Test("A sparse file that was truncated does not prevent a drain")
  func truncatedSparseFile() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/f", [])
      _ = try await filesystem.write(pattern(1, 200_000)[...], to: path("/site/f"), at: 200_000, filesystem.asOwner)
      _ = try await filesystem.truncate(path("/site/f"), to: 250_000, filesystem.asOwner)
      let image = try await site.image(by: filesystem)
      try await site.drain()
      try await site.expectTakenBack(image)
    }
  }

  @Test("A drain skips the holes of the largest possible file, also after the file has changed")
  func largestSparseFile() async throws {
    try await DelegatedSite.with { site in
      let (filesystem, end) = (site.siteFilesystem, TreeShape.fileByteCountMax)
      try await filesystem.put("/site/f", [1])
      _ = try await filesystem.truncate(path("/site/f"), to: end, filesystem.asOwner)
      _ = try await filesystem.write([2], to: path("/site/f"), at: end - 1, filesystem.asOwner)
      // This also tells the service which cluster stores the directory.
      _ = try await site.rootFilesystem.checkDrain(DelegatedSite.path, for: InProcessDomain.owner)
      let place = try await site.rootFilesystem.resolvedPath(
        of: DelegatedSite.path, for: InProcessDomain.owner, follow: false)
      let directory = try #require(place.found).state
      let staging = DrainStaging(drains: site.rootFilesystem.parts.drains, drainedDirectory: directory.fileID)
      var pass = DrainPass(
        site.rootFilesystem.parts.drains, of: directory, generation: DelegatedSite.generation,
        to: try await staging.findOrMake(),
        try await site.progress())
      try await pass.run(.exceptCredentials)
      _ = try await filesystem.write([3], to: path("/site/f"), at: end / 2, filesystem.asOwner)
      try await site.drain()
      var reader = try await site.rootFilesystem.openForReading(path("/site/f"), for: InProcessDomain.owner)
      #expect(reader.info.size == end)
      for (offset, byte) in [(0, 1), (end / 2, 3), (end - 1, 2)] as [(UInt64, UInt8)] {
        #expect(try await reader.read(offset: offset, count: 1) == [byte])
      }
    }
  }

  @Test("Files that have not changed since the last pass do not count as copied")
  func unchanged() async throws {
    try await DelegatedSite.with { site in
      try await Self.fill(site)
      let filesystem = site.rootFilesystem
      // This also tells the service which cluster stores the directory.
      _ = try await filesystem.checkDrain(DelegatedSite.path, for: InProcessDomain.owner)
      let place = try await filesystem.resolvedPath(of: DelegatedSite.path, for: InProcessDomain.owner, follow: false)
      let directory = try #require(place.found).state
      let staging = DrainStaging(drains: filesystem.parts.drains, drainedDirectory: directory.fileID)
      var pass = DrainPass(
        filesystem.parts.drains, of: directory, generation: DelegatedSite.generation,
        to: try await staging.findOrMake(),
        try await site.progress())
      try await pass.run(.exceptCredentials)
      #expect(pass.byteCount > 3 << 20)
      repeat { try await pass.run(.exceptCredentials) } while !pass.isClean
      #expect(pass.byteCount == 0)
    }
  }

  @Test("Another service can continue a drain that was interrupted at any point")
  func brokenOff() async throws {
    // Count the commits.
    var count = 0
    try await Self.withSmallSite { site, image in
      let breaker = Breaker(after: .max)
      breaker.install(in: site.rootFilesystem)
      try await site.drain()
      count = breaker.passed
      try await site.expectTakenBack(image)
    }
    #expect(count >= 6)
    var retiredCount = 0
    for number in 0..<count {
      try await Self.withSmallSite { site, image in
        Breaker(after: number).install(in: site.rootFilesystem)
        await #expect(throws: FilesystemError.self, "\(number)") { try await site.drain() }
        // The contents stay readable until the cluster is retired; after that the client must retry.
        if site.site.freeze == .retired {
          retiredCount += 1
          do {
            #expect(try await site.image(by: site.siteFilesystem) == image, "\(number)")
          } catch {
            #expect(error as? FilesystemError == .sector(.frozen(DelegatedSite.generation)), "\(number)")
          }
        } else {
          #expect(site.site.freeze == .open, "\(number)")
          #expect(try await site.image(by: site.siteFilesystem) == image, "\(number)")
          try await site.siteFilesystem.put("/site/between", [4])
          try await site.siteFilesystem.remove("/site/between")
        }
        try await site.drain(by: try await site.anotherRootFilesystem())
        var expected = image
        // The directory "d" is unchanged.
        if let node = image.nodes["/site/d"] { expected.nodes["/site/d"] = node }
        try await site.expectTakenBack(expected)
      }
    }
    #expect(retiredCount > 0)
    #expect(retiredCount < count)
  }

  private static func withSmallSite(_ body: (DelegatedSite, DelegatedSite.Image) async throws -> Void) async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.put("/site/a", [1])
      try await filesystem.makeDirectory("/site/d")
      try await filesystem.put("/site/d/large", pattern(3, 600_000))
      _ = try await filesystem.makeLink(path("/site/a"), as: path("/site/d/link"), filesystem.asOwner)
      try await filesystem.add(site.domain.principal(.user, "/site/d/ann"))
      try await body(site, try await site.image(by: filesystem))
    }
  }

  @Test("The copies are kept while they are the only data, even if the directory is not found at its path")
  func notFound() async throws {
    try await Self.withSmallSite { site, image in
      // Find the first commit after the cluster was retired that does not belong to the copies.
      var left = 0
      while site.site.freeze != .retired {
        Breaker(after: left).install(in: site.rootFilesystem)
        await #expect(throws: FilesystemError.self) { try await site.drain() }
        left += 1
      }
      let file = try await site.directory
      let progress = TaskProgress(
        TaskRecord(kind: .drain, path: path("/elsewhere"), file: file, holder: nil, started: 1))
      #expect(progress.start())
      await #expect(throws: FilesystemError.drainRefused(.noKey)) {
        try await site.rootFilesystem.drain(path("/elsewhere"), file, from: nil, progress)
      }
      try await site.drain(by: try await site.anotherRootFilesystem())
      try await site.expectTakenBack(image)
    }
  }

  @Test("A drain that cannot retire the cluster leaves the files readable, and can be repeated")
  func unreachable() async throws {
    try await Self.withSmallSite { site, image in
      // The cluster receives three requests: freeze, retire and, after a failure, unfreeze.
      site.siteGate.close(after: 1)
      await #expect(throws: FilesystemError.self) { try await site.drain() }
      #expect(site.site.freeze == .frozen)
      await #expect(throws: FilesystemError.sector(.frozen(DelegatedSite.generation))) {
        try await site.siteFilesystem.put("/site/b", [2])
      }
      #expect(try await site.image(by: site.siteFilesystem) == image)
      site.siteGate.open()
      try await site.drain()
      try await site.expectTakenBack(image)
    }
  }

  @Test("A drain that finds a name without an inode fails before it interrupts clients")
  func lostInode() async throws {
    try await Self.withSmallSite { site, _ in
      let filesystem = site.siteFilesystem
      let file = try await filesystem.put("/site/d/lost", [1]).fileID
      var commit = Commit()
      commit.removals = [file]
      _ = try await site.site.perform(commit, by: filesystem.identity)
      let requestCount = site.siteGate.passed
      let progress = try await site.progress()
      await #expect(throws: FilesystemError.dataLoss(file, .missing)) {
        try await site.rootFilesystem.drain(DelegatedSite.path, progress.record.file, from: nil, progress)
      }
      // Freezing the cluster would have taken a request.
      #expect(site.siteGate.passed == requestCount)
      try await filesystem.remove("/site/d/lost")
      let image = try await site.image(by: filesystem)
      try await site.drain()
      try await site.expectTakenBack(image)
    }
  }

  @Test("The pause between runs grows while each of them interrupts clients in vain")
  func retryPauses() async throws {
    try await Self.withSmallSite { site, _ in
      let (progress, cluster) = (try await site.progress(), site.site)
      site.rootFilesystem.drains.willCommit.withLock { hook in
        hook = { () throws(FilesystemError) in if cluster.freeze == .frozen { throw .taskStopped } }
      }
      var pauses: [Duration] = []
      for _ in 0..<3 {
        await #expect(throws: FilesystemError.self) {
          try await site.rootFilesystem.drain(DelegatedSite.path, progress.record.file, from: nil, progress)
        }
        #expect(cluster.freeze == .open)
        pauses.append(progress.retryPause)
      }
      #expect(pauses == [.seconds(5), .seconds(10), .seconds(20)])
    }
  }

  @Test("Later passes copy changes made since: contents, sizes, names, links, attributes and removals")
  func passes() async throws {
    try await DelegatedSite.with { site in
      try await Self.fill(site, largeByteCount: 1 << 20)
      let filesystem = site.siteFilesystem
      let request = filesystem.asOwner
      var pass = try await site.pass()
      try await pass.run(.exceptCredentials)
      try await pass.run(.exceptCredentials)
      #expect(pass.isClean)
      let changes: [(String, () async throws -> Void)] = [
        ("a small content", { try await filesystem.put("/site/d/e/f3", [9, 9]) }),
        (
          "in place",
          {
            _ = try await filesystem.write([5, 5][...], to: path("/site/large"), at: 500_000, request)
          }
        ),
        ("shorter", { _ = try await filesystem.truncate(path("/site/large"), to: 300_001, request) }),
        ("longer", { _ = try await filesystem.truncate(path("/site/large"), to: 2_000_000, request) }),
        ("tiny", { _ = try await filesystem.truncate(path("/site/large"), to: 3, request) }),
        ("large again", { try await filesystem.put("/site/large", pattern(7, 700_000)) }),
        ("a renamed file", { try await filesystem.move("/site/d/e/f4", to: "/site/d/renamed") }),
        ("a renamed directory", { try await filesystem.move("/site/d/e", to: "/site/d/moved") }),
        ("a directory into another", { try await filesystem.move("/site/d/moved", to: "/site/d/none/e") }),
        ("a file over another", { try await filesystem.move("/site/d/none/e/f5", to: "/site/d/none/e/f6") }),
        (
          "a directory in the place of a file",
          {
            try await filesystem.remove("/site/d/none/e/f7")
            try await filesystem.makeDirectory("/site/d/none/e/f7")
            try await filesystem.put("/site/d/none/e/f7/x", [1])
          }
        ),
        (
          "a file in the place of a directory",
          {
            try await filesystem.remove("/site/d/none/e/f7/x")
            try await filesystem.remove("/site/d/none/e/f7")
            try await filesystem.put("/site/d/none/e/f7", [2])
          }
        ),
        (
          "a directory that changes places with its parent",
          {
            try await filesystem.makeDirectory("/site/d/p")
            try await filesystem.makeDirectory("/site/d/p/q")
            try await filesystem.put("/site/d/p/q/x", [1])
            try await pass.run(.exceptCredentials)
            try await filesystem.move("/site/d/p/q", to: "/site/d/q")
            try await filesystem.move("/site/d/p", to: "/site/d/q/p")
          }
        ),
        ("a removed link", { try await filesystem.remove("/site/d/link") }),
        (
          "another link",
          {
            _ = try await filesystem.makeLink(path("/site/small"), as: path("/site/d/third"), request)
          }
        ),
        (
          "attributes",
          {
            var change = AttributeChange()
            change.mode = Mode(truncating: 0o604)
            change.modified = 5
            _ = try await filesystem.setAttributes(path("/site/small"), follow: false, change, request)
          }
        ),
        (
          "a removed tree",
          {
            for name in try await filesystem.names("/site/d/none/e") {
              try await filesystem.remove("/site/d/none/e/\(name)")
            }
            try await filesystem.remove("/site/d/none/e")
          }
        ),
      ]
      for (name, change) in changes {
        try await change()
        var passCount = 0
        repeat {
          try await pass.run(.exceptCredentials)
          passCount += 1
        } while !pass.isClean && passCount < 5
        #expect(pass.isClean, "\(name)")
        var image = try await site.image(by: filesystem)
        // The credential file has only a placeholder so far.
        #expect(image.nodes.removeValue(forKey: "/site/d/ann") != nil)
        var staged = try await site.stagedImage()
        #expect(staged.nodes.removeValue(forKey: "/site/d/ann")?.type == .directory)
        #expect(staged == image, "\(name)")
      }
      // Another service recognizes the copies.
      var other = try await site.pass()
      try await other.run(.exceptCredentials)
      #expect(other.isClean)
      let image = try await site.image(by: filesystem)
      try await site.drain()
      try await site.expectTakenBack(image)
    }
  }

  @Test("Draining under constant load loses no acknowledged write and shows no stale data")
  func load() async throws {
    try await DelegatedSite.with { site in
      for number in 0..<4 {
        try await site.siteFilesystem.put("/site/w\(number)", [0, 0])
        try await site.siteFilesystem.makeDirectory("/site/d\(number)")
      }
      try await site.siteFilesystem.put("/site/large", pattern(4, 5 << 20))
      let load = Load()
      let other = try await site.anotherSiteFilesystem()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for number in 0..<4 {
          let filesystem = number.isMultiple(of: 2) ? site.siteFilesystem : other
          group.addTask {
            var value: UInt16 = 0
            while !load.isDone.load(ordering: .relaxed) || value < 10 {
              value += 1
              let bytes = [UInt8(value >> 8), UInt8(value & 0xFF)]
              _ = try await Self.patiently { try await filesystem.put("/site/w\(number)", bytes) }
              load.acknowledged.withLock { $0[number] = value }
              _ = try await Self.patiently { try await filesystem.put("/site/d\(number)/\(value)", bytes) }
              if value > 3 { try await Self.patiently { try await filesystem.remove("/site/d\(number)/\(value - 3)") } }
            }
          }
          group.addTask {
            while !load.isDone.load(ordering: .relaxed) {
              let before = load.acknowledged.withLock { $0[number] } ?? 0
              let bytes = try await Self.patiently { try await other.get("/site/w\(number)") }
              let value = UInt16(bytes[0]) << 8 | UInt16(bytes[1])
              #expect(value >= before)
              await Task.yield()
            }
          }
        }
        group.addTask {
          defer { load.isDone.store(true, ordering: .relaxed) }
          try await Task.sleep(for: .milliseconds(50))
          for attempt in 1... {
            do {
              try await site.drain()
              return
            } catch FilesystemError.contended where attempt < 5 {}
          }
        }
        try await group.waitForAll()
      }
      let root = try await site.anotherRootFilesystem()
      for (number, value) in load.acknowledged.withLock({ $0 }) {
        let bytes = [UInt8(value >> 8), UInt8(value & 0xFF)]
        #expect(try await root.get("/site/w\(number)") == bytes)
        let names = Set(try await root.names("/site/d\(number)"))
        #expect(names == Set((0..<3).map { "\(Int(value) - $0)" }), "\(number)")
      }
      #expect(try await root.get("/site/large") == pattern(4, 5 << 20))
      try await site.expectTakenBack(try await site.image(by: root))
    }
  }

  /// Retries operations that fail because the cluster is frozen, as clients do.
  private static func patiently<Result>(_ body: () async throws -> Result) async throws -> Result {
    while true {
      do { return try await body() } catch FilesystemError.sector(.frozen) {
        try await Task.sleep(for: .milliseconds(2))
      }
    }
  }

  @Test("A drain can be cancelled until the cluster is retired, and started again")
  func cancelled() async throws {
    try await Self.withSmallSite { site, image in
      let file = try await site.directory
      Breaker(after: 2).install(in: site.rootFilesystem)
      await #expect(throws: FilesystemError.self) { try await site.drain() }
      #expect(try await site.rootFilesystem.names("/").contains { $0.hasPrefix(".drain") })
      Breaker(after: .max).install(in: site.rootFilesystem)
      try await site.site.setFreeze(.frozen, by: path("/node1"))
      try await site.rootFilesystem.cancelDrain(DelegatedSite.path, file)
      #expect(site.site.freeze == .open)
      #expect(try await !site.rootFilesystem.names("/").contains { $0.hasPrefix(".drain") })
      #expect(try await site.image(by: site.siteFilesystem) == image)
      try await site.siteFilesystem.put("/site/b", [2])
      let later = try await site.image(by: site.siteFilesystem)
      try await site.drain()
      try await site.expectTakenBack(later)
      await #expect(throws: FilesystemError.drainRefused(.finishing)) {
        try await site.rootFilesystem.cancelDrain(DelegatedSite.path, file)
      }
    }
    try await Self.withSmallSite { site, _ in
      let file = try await site.directory
      try await site.site.setFreeze(.frozen, by: path("/node1"))
      try await site.site.setFreeze(.retired, by: path("/node1"))
      await #expect(throws: FilesystemError.drainRefused(.finishing)) {
        try await site.rootFilesystem.cancelDrain(DelegatedSite.path, file)
      }
    }
  }

  @Test(
    "Fencing tokens grow across a drain, also if an earlier attempt has retired the site", arguments: [false, true])
  func tokens(isRetired: Bool) async throws {
    try await Self.withSmallSite { site, _ in
      try await site.site.locks.continueTokens(after: 1 << 50)
      for state in isRetired ? [FreezeState.frozen, .retired] : [] {
        try await site.site.setFreeze(state, by: path("/node1"))
      }
      try await site.drain()
      let request = LockRequest(holder: .random(), kind: .exclusive, range: 0..<1, owner: path("/owner"))
      let file = try await site.rootFilesystem.put("/site/lock", []).fileID
      #expect(try await site.root.changeLock(request, on: file).token == 1 << 50 + 1)
    }
  }

  @Test("A drain is refused if it is impossible or the caller lacks permission")
  func refused() async throws {
    try await Self.withSmallSite { site, _ in
      let root = site.rootFilesystem
      try await root.makeDirectory("/plain")
      await #expect(throws: FilesystemError.drainRefused(.notDelegated)) {
        try await root.checkDrain(path("/plain"), for: InProcessDomain.owner)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await root.checkDrain(DelegatedSite.path, for: .principal(path("/ann")))
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await root.checkDrain(DelegatedSite.path, for: .anonymous)
      }
      // The directory's own service redirects callers to the cluster above.
      await #expect {
        try await site.siteFilesystem.checkDrain(DelegatedSite.path, for: InProcessDomain.owner)
      } throws: { error in
        guard case FilesystemError.redirected(let to) = error else { return false }
        return to.directory == .root
      }
      // Any holder of the root directory's key could read the copies.
      let node = site.domain.process.credential.path
      _ = try await root.grantPermission(DelegatedSite.path, to: .principal(node), .read, withKey: true, root.asOwner)
      _ = try await root.cutOff(DelegatedSite.path, true, root.asOwner)
      await #expect(throws: FilesystemError.drainRefused(.noKey)) {
        try await root.checkDrain(DelegatedSite.path, for: InProcessDomain.owner)
      }
      await #expect(throws: FilesystemError.drainRefused(.noKey)) { try await site.drain() }
      #expect(site.site.freeze == .open)
      _ = try await root.cutOff(DelegatedSite.path, false, root.asOwner)
      try await site.siteFilesystem.add(site.domain.principal(.process, "/site/d/nas9", services: [.sector]))
      let cause = DrainRefusal.containsProcesses([path("/site/d/nas9")])
      #expect(cause.metadata == ["cause": "PROCESSES", "processes": "/site/d/nas9"])
      let refusal = FilesystemError.drainRefused(cause)
      await #expect(throws: refusal) { try await root.checkDrain(DelegatedSite.path, for: InProcessDomain.owner) }
      await #expect(throws: refusal) { try await site.drain() }
      #expect(site.site.freeze == .open)
    }
  }

  @Test("Copies are private to the processes above, and an existing directory of that name is not used")
  func staging() async throws {
    try await Self.withSmallSite { site, image in
      let name = "/.drain-\(try await site.directory.inode)"
      try await site.rootFilesystem.makeDirectory(name, mode: 0o700)
      try await site.rootFilesystem.put(name + "/mine", [1])
      await #expect(throws: FilesystemError.alreadyExists) { try await site.drain() }
      #expect(try await site.rootFilesystem.get(name + "/mine") == [1])
      try await site.rootFilesystem.remove(name + "/mine")
      try await site.rootFilesystem.remove(name)
      Breaker(after: 3).install(in: site.rootFilesystem)
      await #expect(throws: FilesystemError.self) { try await site.drain() }
      await #expect(throws: FilesystemError.permissionDenied) { try await site.rootFilesystem.get(name + "/a") }
      await #expect(throws: FilesystemError.permissionDenied) { try await site.rootFilesystem.names(name) }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await site.rootFilesystem.move(name, to: "/mine")
      }
      try await site.drain(by: try await site.anotherRootFilesystem())
      try await site.expectTakenBack(image)
    }
  }

  @Test("An operation over two clusters that began before the freeze is not completed")
  func crossing() async throws {
    try await Self.withSmallSite { site, image in
      // A service pauses for long between the first and the second commit of an operation.
      let filesystem = try await site.anotherSiteFilesystem()
      let place = try await filesystem.resolvedPath(of: path("/site/late"), for: InProcessDomain.owner, follow: false)
      let directory = try #require(place.parentWithinHome)
      let file = try await filesystem.numbers.next(in: site.site)
      var edit = Edit(filesystem, caller: InProcessDomain.owner)
      try await edit.openDirectory(directory)
      var content = ContentPart(
        fileID: file, version: 1, sectorSize: 4_096, contentID: Filesystem.randomContentID(), modified: edit.time)
      content.directoryFormat = DirectoryList.format
      try await edit.createInode(
        DirectoryEntry(name: try PathComponent("late"), fileID: file, type: .directory, key: .random()), in: directory,
        content: content, mode: Mode(truncating: 0o755), owner: path("/owner"))
      let parted = try edit.splitByDirectoryGeneration()
      _ = try #require(await filesystem.markInodes(parted.others, of: directory.fileID, for: edit))
      var own = parted.own
      let sealed = try await own.sealDirectories()
      let prepared = Edit.PreparedCommit(commit: try own.sign(), directories: sealed)
      try await site.site.setFreeze(.frozen, by: path("/node1"))
      try await site.drain()
      #expect(try await filesystem.commit(prepared, of: own) == nil)
      // The service cannot continue with the inodes that it has marked, either.
      var again = Edit(filesystem, caller: InProcessDomain.owner)
      try await again.openDirectory(directory)
      await #expect(throws: FilesystemError.sector(.frozen(DelegatedSite.generation))) {
        try await filesystem.markInodes(parted.others, of: directory.fileID, for: again)
      }
      try await site.expectTakenBack(image)
    }
  }
}

/// Shared state of a load test.
private final class Load: Sendable {
  /// Set when the main operation is over, so that the others stop.
  let isDone = Atomic<Bool>(false)
  /// The last value that each writer knows to be stored.
  let acknowledged = Mutex<[Int: UInt16]>([:])
  /// Names that were acknowledged.
  let answered = Mutex<Set<String>>([])
}

@Suite("Frozen generations")
struct FreezeTests {
  @Test("A frozen cluster refuses commits but answers reads and repeated requests; few may unfreeze it")
  func rules() async throws {
    try await DelegatedSite.with { site in
      let (node1, node2) = (path("/node1"), path("/node2"))
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/d")
      let session = try await site.site.openSession(owner: path("/owner"))
      let request = OperationContext(
        caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
      try await filesystem.put("/site/d/a", [1], as: request)
      await #expect(throws: SectorError.invalid(field: "state")) { try await site.site.setFreeze(.retired, by: node1) }
      try await site.site.setFreeze(.frozen, by: node1)
      await #expect(throws: FilesystemError.sector(.frozen(DelegatedSite.generation))) {
        try await filesystem.put("/site/d/b", [1])
      }
      #expect(try await filesystem.get("/site/d/a") == [1])
      // Repeating a completed request succeeds.
      try await filesystem.put("/site/d/a", [1], as: request)
      // Another process has frozen the cluster since.
      try await site.site.setFreeze(.frozen, by: node2)
      await #expect(throws: SectorError.invalid(field: "state")) { try await site.site.setFreeze(.retired, by: node1) }
      try await site.site.setFreeze(.open, by: node1)
      try await filesystem.put("/site/d/b", [1])
      try await site.site.setFreeze(.frozen, by: node2)
      try await site.site.setFreeze(.retired, by: node2)
      try await site.site.setFreeze(.retired, by: node1)
      for state in [FreezeState.open, .frozen] {
        await #expect(throws: SectorError.invalid(field: "state")) { try await site.site.setFreeze(state, by: node2) }
      }
      await #expect(throws: FilesystemError.sector(.frozen(DelegatedSite.generation))) {
        try await filesystem.get("/site/d/a")
      }
      await #expect(throws: SectorError.invalid(field: "generation")) {
        try await site.root.setFreeze(.frozen, by: node1)
      }
      // Only a filesystem service above counts as one.
      #expect(site.site.roles.isAncestorFilesystemService(site.domain.process.credential))
      #expect(!site.site.roles.isAncestorFilesystemService(site.siteFilesystem.identity))
    }
  }

  @Test("A freeze includes every acknowledged commit, and refuses all later ones")
  func race() async throws {
    try await DelegatedSite.with { site in
      let filesystem = site.siteFilesystem
      try await filesystem.makeDirectory("/site/d")
      let load = Load()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for writer in 0..<8 {
          group.addTask {
            for number in 0..<200 {
              let wasFrozen = load.isDone.load(ordering: .acquiring)
              do {
                try await filesystem.put("/site/d/\(writer)-\(number)", [1])
                #expect(!wasFrozen)
                _ = load.answered.withLock { $0.insert("\(writer)-\(number)") }
              } catch FilesystemError.sector(.frozen) {
                return
              }
            }
          }
        }
        group.addTask {
          try await Task.sleep(for: .milliseconds(30))
          try await site.site.setFreeze(.frozen, by: path("/node1"))
          load.isDone.store(true, ordering: .releasing)
        }
        try await group.waitForAll()
      }
      #expect(Set(try await filesystem.names("/site/d")) == load.answered.withLock { $0 })
    }
  }
}

extension DelegatedSite {
  fileprivate func pass() async throws -> DrainPass {
    let place = try await self.rootFilesystem.resolvedPath(of: Self.path, for: InProcessDomain.owner, follow: false)
    let directory = try #require(place.found).state
    self.rootFilesystem.volumes.note(Self.generation, serving: Self.path, directory.fileID)
    let target = try await DrainStaging(drains: self.rootFilesystem.parts.drains, drainedDirectory: directory.fileID)
      .findOrMake()
    return DrainPass(
      self.rootFilesystem.parts.drains, of: directory, generation: Self.generation, to: target,
      try await self.progress())
  }

  /// The copies, under their final names.
  fileprivate func stagedImage() async throws -> Image {
    let root = self.rootFilesystem
    let target = try await DrainStaging(drains: root.parts.drains, drainedDirectory: try await self.directory)
      .findOrMake()
    var image = Image()
    func add(_ directory: InodeState, _ text: String) async throws {
      for entry in try await root.newestEntries(in: directory) ?? [] {
        let state = try await root.state(of: entry)
        let known = try #require(await root.newestVersion(state))
        var tree = known.tree
        let part = known.record.content.part
        let bytes =
          state.type == .directory
          ? []
          : try await root.content.read(
            0..<part.size, of: part, tree: &tree, key: state.key, version: known.record.version)
        let info = FileInfo(known.record)
        let name = "\(text)/\(entry.name)"
        image.nodes[name] = Image.Node(
          type: info.type, bytes: bytes, rules: info.rules,
          times: [
            info.modified, FileTime(nanoseconds: info.changed), info.accessed, FileTime(nanoseconds: info.created),
          ], links: info.linkCount)
        if state.type == .directory { try await add(state, name) }
      }
    }
    try await add(target, "/site")
    return image
  }
}

extension Filesystem {
  /// Creates a file that consists of one hole.
  fileprivate func truncate(_ path: TreePath, creating filesystem: Filesystem, to size: UInt64) async throws -> FileInfo
  {
    try await self.put("\(path)", [])
    return try await self.truncate(path, to: size, self.asOwner)
  }
}
