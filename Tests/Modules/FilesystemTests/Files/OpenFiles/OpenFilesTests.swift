// SPDX-License-Identifier: Apache-2.0

import Actors
import Foundation
import GRPCCore
import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Open files")
struct OpenFilesTests {
  /// A filesystem service with open files. Its clock advances only when a test sets it.
  final class Process: Sendable {
    let filesystem: Filesystem
    let runtime: ActorRuntime
    let files: OpenFiles
    private let offset: Clock

    final class Clock: Sendable {
      let offset = Mutex(Duration.zero)
      private let start = ContinuousClock.now
      var now: ContinuousClock.Instant { self.start + self.offset.withLock { $0 } }
    }

    /// - Parameters:
    ///   - ended: Reports which actors of other processes have ended; nil if those are unreachable.
    ///   - isRemoved: Whether a principal's credential was removed.
    init(
      _ filesystem: Filesystem, path: String = "/node1", clock: Clock = Clock(),
      ended: @escaping OpenFiles.EndedActorsQuery = { _, _ in nil },
      isRemoved: @escaping OpenFiles.CredentialRemovalCheck = { _ in false },
      sleep: @escaping @Sendable (Duration) async throws -> Void = { try await Task.sleep(for: $0) }
    ) {
      self.filesystem = filesystem
      self.runtime = ActorRuntime(process: path)
      self.offset = clock
      self.files = OpenFiles(
        filesystem.parts, in: self.runtime, findEnded: ended, isRemoved: isRemoved, now: { clock.now }, sleep: sleep)
    }

    func wait(_ duration: Duration) { self.offset.offset.withLock { $0 += duration } }

    func open(_ path: String, writes: Bool = true, owner: ActorAddress? = nil) async throws -> String {
      try await self.files.open(TestDomains.path(path), writes: writes, owner: owner, for: InProcessDomain.owner)
        .address
    }

    /// Opens a file, and creates it if necessary.
    func make(
      _ path: String, mode: UInt32 = 0o644, isExclusive: Bool = false, operation: OperationID? = nil,
      for caller: CallerIdentity = InProcessDomain.owner
    ) async throws -> OpenFiles.Opened {
      let creation = OpenFiles.Creation(
        mode: Mode(truncating: mode), isExclusive: isExclusive, operation: operation)
      return try await self.files.open(TestDomains.path(path), writes: true, creation: creation, for: caller)
    }

    func write(_ text: String, to address: String, at offset: UInt64? = 0) async throws {
      _ = try await self.files.write(Array(text.utf8)[...], to: address, at: offset, self.filesystem.asOwner)
    }

    func read(_ address: String) async throws -> String {
      var reader = try await self.files.reader(address, for: InProcessDomain.owner)
      return String(decoding: try await reader.read(offset: 0, count: 1 << 20), as: UTF8.self)
    }

    @discardableResult
    func lock(
      _ address: String, _ kind: LockKind?, _ range: Range<UInt64> = 0..<UInt64.max, within patience: Duration = .zero
    ) async throws -> UInt64 {
      try await self.files.lock(address, kind, range, within: patience, for: InProcessDomain.owner).token
    }

    func end() async {
      await self.files.end()
      await self.runtime.shutdown()
    }
  }

  private static func with(_ body: (Process) async throws -> Void) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = Process(filesystem)
      do { try await body(process) } catch {
        await process.end()
        throw error
      }
      await process.end()
    }
  }

  @Test("An open file stays the same file when it is renamed or replaced")
  func identity() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      try await filesystem.put("/file", Array("one".utf8))
      let file = try await process.open("/file")
      #expect(try await process.read(file) == "one")
      try await filesystem.makeDirectory("/directory")
      try await filesystem.move("/file", to: "/directory/moved")
      try await process.write("two", to: file)
      #expect(try await filesystem.get("/directory/moved") == Array("two".utf8))
      try await filesystem.put("/file", Array("another".utf8))
      #expect(try await process.read(file) == "two")
      _ = try await process.files.truncate(file, to: 2, filesystem.asOwner)
      try await process.write("!", to: file, at: nil)
      #expect(try await process.files.stat(file, for: InProcessDomain.owner).size == 3)
      #expect(try await process.read(file) == "tw!")
      #expect(try await filesystem.get("/file") == Array("another".utf8))
    }
  }

  @Test("Only the caller that opened a file can use it, with the permissions from that time")
  func permission() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", Array("one".utf8))
      let ann = CallerIdentity.principal(path("/ann"))
      let file = try await process.open("/file")
      await #expect(throws: FilesystemError.permissionDenied) { try await process.files.reader(file, for: ann) }
      await #expect(throws: FilesystemError.permissionDenied) { try await process.files.close([file], for: ann) }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.open(path("/file"), writes: true, for: ann)
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.open(path("/file"), writes: false, for: .anonymous)
      }
      let own = try await process.files.open(path("/file"), writes: false, for: ann).address
      _ = try await process.files.reader(own, for: ann)
      // Read permission allows only shared locks, except on the byte of flock(2).
      let flock: UInt64 = 1 << 63
      _ = try await process.files.lock(own, .exclusive, flock..<flock + 1, within: .zero, for: ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.lock(own, .exclusive, 0..<flock + 1, within: .zero, for: ann)
      }
      _ = try await process.files.lock(own, .shared, 0..<1, within: .zero, for: ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.lock(own, .exclusive, 0..<1, within: .zero, for: ann)
      }
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o600)
      _ = try await process.filesystem.setAttributes(
        path("/file"), follow: true, change, process.filesystem.asOwner)
      _ = try await process.files.reader(own, for: ann)
      _ = try await process.files.lock(own, .shared, 0..<2, within: .zero, for: ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.write([1], to: own, at: 0, OperationContext(caller: ann))
      }
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.open(path("/file"), writes: false, for: ann)
      }
      #expect(try await process.read(file) == "one")
    }
  }

  @Test("A request id of another operation does not open a file")
  func otherOperation() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      try await filesystem.put("/file", Array("one".utf8), mode: 0o600)
      let ann = CallerIdentity.principal(path("/ann"))
      let session = try await filesystem.openSession(owner: path("/ann"))
      let operation = OperationID(session: session, sequence: 1)
      // An empty change of attributes needs no permission.
      _ = try await filesystem.setAttributes(
        path("/file"), follow: true, AttributeChange(), OperationContext(caller: ann, operation: operation))
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.make("/file", operation: operation, for: ann)
      }
    }
  }

  @Test("A file is closed and its locks are released after a lease without its owner, not before")
  func lease() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      try await one.put("/file", [1])
      let file = try await first.open("/file")
      let rival = try await second.open("/file")
      try await first.lock(file, .exclusive)
      for _ in 0..<3 {
        first.wait(OpenFileLimits.lease * 0.8)
        #expect(try first.files.renewLeases([file], for: InProcessDomain.owner).first??.hasLostLocks == false)
        await first.files.runDueMaintenance()
        _ = try second.files.renewLeases([rival], for: InProcessDomain.owner)
        await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
          try await second.lock(rival, .exclusive)
        }
      }
      // Its locks are renewed all the time.
      for _ in 0..<4 {
        await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
          try await second.lock(rival, .exclusive)
        }
        first.wait(OpenFileLimits.lease * 0.26)
        if first.files.openingCount > 0 { await first.files.runDueMaintenance() }
      }
      await #expect(throws: FilesystemError.notOpen) { try await first.write("late", to: file) }
      #expect(first.files.openingCount == 0)
      try await second.lock(rival, .exclusive)
      // Closing releases the locks at once.
      try await second.files.close([rival, rival], for: InProcessDomain.owner)
      let last = try await first.open("/file")
      try await first.lock(last, .exclusive)
      for process in [first, second] { await process.end() }
      // The end of a process does not, because the owner may still rely on its lock.
      let third = Process(one)
      let next = try await third.open("/file")
      await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
        try await third.lock(next, .exclusive)
      }
      await #expect(throws: FilesystemError.notOpen) { try await third.read(last) }
      await third.end()
    }
  }

  @Test("A file can take over the locks of an earlier opening whose process is gone")
  func succession() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      func lock(
        _ file: String, at process: Process, _ range: Range<UInt64>, after former: LockHolder? = nil
      ) async throws -> OpenFiles.Locked {
        try await process.files.lock(file, .exclusive, range, within: .zero, after: former, for: InProcessDomain.owner)
      }
      try await one.put("/file", Array("one".utf8))
      let lost = try await first.open("/file")
      let ranges: [Range<UInt64>] = [0..<10, 20..<30]
      var holder: LockHolder?
      for range in ranges { holder = try await lock(lost, at: first, range).holder }

      let (file, rival) = (try await second.open("/file"), try await second.open("/file"))
      for range in ranges { #expect(try await lock(file, at: second, range, after: holder).token > 0) }
      try await second.write("two", to: file)
      for range in ranges {
        await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
          try await lock(rival, at: second, range)
        }
      }
      // The first process was still running.
      await #expect(throws: FilesystemError.self) { try await first.write("late", to: lost) }
      #expect(try await second.read(file) == "two")
      // The earlier opening has no locks left to take over. A file with locks cannot take over others.
      let refusal = await #expect(throws: FilesystemError.self) {
        try await lock(rival, at: second, 40..<50, after: holder)
      }
      if case .sector(.fenced)? = refusal {} else { Issue.record("\(refusal.map { "\($0)" } ?? "nothing")") }
      await #expect(throws: FilesystemError.invalid(field: "former_holder")) {
        try await lock(file, at: second, 40..<50, after: .random())
      }
      // The locks are not free in the time between two processes, either.
      let stopped = try await first.open("/file")
      let kept = try await lock(stopped, at: first, 50..<60).holder
      await first.end()
      await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
        try await lock(rival, at: second, 50..<60)
      }
      // The client may not know which earlier opening had the locks.
      let successor = try await second.open("/file")
      let none = await #expect(throws: FilesystemError.self) {
        try await lock(successor, at: second, 50..<60, after: .random())
      }
      if case .sector(.fenced)? = none {} else { Issue.record("\(none.map { "\($0)" } ?? "nothing")") }
      _ = try await lock(successor, at: second, 50..<60, after: kept)
      await second.end()
    }
  }

  @Test("A write repeated at another process, through another opening, is applied once")
  func repetition() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      try await one.put("/file", Array("one".utf8))
      let session = try await one.openSession(owner: path("/owner"))
      func change(_ number: UInt64, _ body: (Process, String, OperationContext) async throws -> FileInfo) async throws {
        let request = OperationContext(
          caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: number))
        var infos: [FileInfo] = []
        for process in [first, second] { infos.append(try await body(process, process.open("/file"), request)) }
        #expect(infos[0].version == infos[1].version)
      }
      try await change(1) { try await $0.files.write(Array("two".utf8)[...], to: $1, at: nil, $2) }
      #expect(try await one.get("/file") == Array("onetwo".utf8))
      try await change(2) { try await $0.files.truncate($1, to: 5, $2) }
      #expect(try await one.get("/file") == Array("onetw".utf8))
      var attributes = AttributeChange()
      attributes.mode = Mode(truncating: 0o600)
      let changes = attributes
      try await change(3) { try await $0.files.setAttributes($1, changes, $2) }
      for process in [first, second] { await process.end() }
    }
  }

  @Test("A numbered write is applied only directly after its predecessor")
  func writesInOrder() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      try await filesystem.put("/file", [])
      let session = try await filesystem.openSession(owner: path("/owner"))
      func id(_ number: UInt64) -> OperationID { OperationID(session: session, sequence: number) }
      let file = try await process.open("/file")
      @Sendable func write(_ number: UInt64, after former: UInt64?, count: Int = 1) async throws {
        _ = try await process.files.write(
          [UInt8](repeating: UInt8(number), count: count)[...], to: file, at: nil,
          after: former.map { OperationID(session: session, sequence: $0) },
          OperationContext(caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: number)))
      }
      await #expect(throws: FilesystemError.outOfOrder) { try await write(2, after: 1) }
      try await write(1, after: nil)
      try await write(2, after: 1)
      // The answer may have been lost, so the write is repeated.
      try await write(2, after: 1)
      await #expect(throws: FilesystemError.outOfOrder) { try await write(4, after: 3) }
      try await write(3, after: 2)
      await #expect(throws: FilesystemError.outOfOrder) { try await write(5, after: 2) }
      #expect(try await filesystem.get("/file") == [1, 2, 3])
      // No write can follow a failed one.
      let limit = FileWrites.openFileWriteByteCountMax
      await #expect(throws: FilesystemError.self) { try await write(4, after: 3, count: limit + 1) }
      await #expect(throws: FilesystemError.outOfOrder) { try await write(5, after: 4) }
      await #expect(throws: FilesystemError.outOfOrder) { try await write(5, after: 3) }
      try await write(5, after: nil)
      // Another opening has its own sequence.
      let other = try await process.open("/file")
      await #expect(throws: FilesystemError.outOfOrder) {
        try await process.files.write(
          [6], to: other, at: nil, after: id(5), OperationContext(caller: InProcessDomain.owner, operation: id(6)))
      }
      await #expect(throws: FilesystemError.invalid(field: "follows")) {
        try await process.files.write([6], to: file, at: nil, after: id(5), filesystem.asOwner)
      }
      #expect(try await filesystem.get("/file") == [1, 2, 3, 5])
    }
  }

  @Test("Writes are applied in order, even if their data arrives at the same time", arguments: [0, 1, 4_096, 5_000])
  func writesUnderWay(start: Int) async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      let former = [UInt8](repeating: 9, count: 1_000_000)
      try await filesystem.put("/file", former)
      let session = try await filesystem.openSession(owner: path("/owner"))
      let file = try await process.open("/file")
      let size = 200_000
      @Sendable func write(_ number: Int) async throws {
        func id(_ number: Int) -> OperationID { OperationID(session: session, sequence: UInt64(number)) }
        _ = try await process.files.write(
          [UInt8](repeating: UInt8(number), count: size)[...], to: file, at: UInt64(start + (number - 1) * size),
          after: number == 1 ? nil : id(number - 1),
          OperationContext(caller: InProcessDomain.owner, operation: id(number)))
      }
      let first = OperationID(session: session, sequence: 1)
      try await withThrowingTaskGroup(of: Void.self) { group in
        try await process.files.delayingDependentWrites(first, to: file, for: InProcessDomain.owner) {
          group.addTask { try await write(2) }
          // The second write waits, and is sealed meanwhile.
          try await Task.sleep(for: .milliseconds(20))
          #expect(try await filesystem.get("/file") == former)
          try await write(1)
        }
        try await group.waitForAll()
      }
      try await write(3)
      var expected = former
      for number in 1...3 {
        let place = start + (number - 1) * size
        expected.replaceSubrange(place..<place + size, with: repeatElement(UInt8(number), count: size))
      }
      #expect(try await filesystem.get("/file") == expected)
    }
  }

  @Test("Writing continues while a dead connection still holds an earlier attempt of a write", .timeLimit(.minutes(1)))
  func repeatedWrite() async throws {
    try await Self.with { process in
      let filesystem = process.filesystem
      try await filesystem.put("/file", [0])
      let session = try await filesystem.openSession(owner: path("/owner"))
      let file = try await process.open("/file")
      @Sendable func id(_ number: UInt8) -> OperationID { OperationID(session: session, sequence: UInt64(number)) }
      @Sendable func write(_ number: UInt8) async throws {
        _ = try await process.files.write(
          [number], to: file, at: nil, after: number == 1 ? nil : id(number - 1),
          OperationContext(caller: InProcessDomain.owner, operation: id(number)))
      }
      try await process.files.delayingDependentWrites(id(1), to: file, for: InProcessDomain.owner) {
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask { try await write(2) }
          // The repeated write waits for the first attempt.
          try await Task.sleep(for: .milliseconds(20))
          try await write(1)
          try await group.waitForAll()
        }
        try await process.files.delayingDependentWrites(id(2), to: file, for: InProcessDomain.owner) {
          try await write(3)
        }
      }
      #expect(try await filesystem.get("/file") == [0, 1, 2, 3])
    }
  }

  @Test("A read may return a cached version if the caller allows it, and the latest one otherwise")
  func knownVersions() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let process = Process(one)
      try await one.put("/file", Array("one".utf8))
      let file = try await process.open("/file")
      func read(since version: Version?) async throws -> String {
        var reader = try await process.files.reader(file, since: version, for: InProcessDomain.owner)
        return String(decoding: try await reader.read(offset: 0, count: 100), as: UTF8.self)
      }
      let version = Version(try await process.files.stat(file, for: InProcessDomain.owner).version.rawValue)
      #expect(try await read(since: version) == "one")
      let info = try await other.write(Array("two".utf8)[...], to: path("/file"), at: 0, other.asOwner)
      #expect(try await read(since: Version(info.version.rawValue)) == "two")
      #expect(try await read(since: nil) == "two")
      #expect(try await read(since: version) == "two")
      await process.end()
    }
  }

  @Test("Writes fail after locks were lost until the owner has released those locks")
  func fenced() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      // The process uses data of the site's cluster, and is cut off from it.
      let clock = Process.Clock()
      let process = Process(site.rootFilesystem, clock: clock)
      try await site.rootFilesystem.makeDirectory("/site/directory")
      try await site.rootFilesystem.put("/site/directory/file", Array("one".utf8))
      let file = try await process.open("/site/directory/file")
      let token = try await process.lock(file, .exclusive, 0..<10)
      #expect(token > 0)
      try await process.write("two", to: file)
      site.siteGate.cutOff()
      clock.offset.withLock { $0 += LockLimits.lease * 0.99 }
      await process.files.runDueMaintenance()
      site.siteGate.open()
      func hasLostLocks() throws -> Bool? {
        try process.files.renewLeases([file], for: InProcessDomain.owner).first??.hasLostLocks
      }
      #expect(try hasLostLocks() == true)
      let fenced = FilesystemError.sector(.fenced(current: 0))
      await #expect(throws: fenced) { try await process.write("late", to: file) }
      #expect(try await process.read(file) == "two")
      // An owner that releases one range may still rely on the others.
      func letGo(of range: Range<UInt64>) async throws -> Bool {
        try await process.files.lock(file, nil, range, within: .zero, for: InProcessDomain.owner).wereLost
      }
      #expect(try await letGo(of: 0..<4))
      #expect(try await !letGo(of: 0..<4))
      #expect(try hasLostLocks() == true)
      await #expect(throws: fenced) { try await process.write("late", to: file) }
      await #expect(throws: fenced) { try await process.lock(file, .exclusive, 20..<30) }
      #expect(try await letGo(of: 3..<10))
      #expect(try hasLostLocks() == false)
      try await process.write("new", to: file)
      #expect(try await process.lock(file, .exclusive) > token)
      try await process.write("NEW", to: file)
      await process.end()
    }
  }

  @Test("After a first lock without an answer, an unlock succeeds only if it has released that lock")
  func unconfirmedFirstLock() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let process = Process(site.rootFilesystem)
      try await site.rootFilesystem.makeDirectory("/site/directory")
      try await site.rootFilesystem.put("/site/directory/file", [1])
      let file = try await process.open("/site/directory/file")
      let other = try await process.open("/site/directory/file")
      func loseAnswer(_ body: () async throws -> Void) async {
        site.siteGate.loseAnswers()
        await #expect(throws: FilesystemError.sector(.notServing)) { try await body() }
        site.siteGate.open()
      }
      await loseAnswer { try await process.lock(file, .exclusive) }
      site.siteGate.cutOff()
      await #expect(throws: FilesystemError.self) { try await process.lock(file, nil) }
      site.siteGate.open()
      try await process.lock(file, nil)
      // A retry is not refused because of its own first attempt, and a retried takeover finds its locks.
      await loseAnswer { try await process.lock(other, .exclusive) }
      let owner = InProcessDomain.owner
      let held = try await process.files.lock(other, .exclusive, 0..<9, within: .zero, for: owner)
      func takeOver() async throws -> UInt64 {
        try await process.files.lock(file, .exclusive, 0..<9, within: .zero, after: held.holder, for: owner).token
      }
      await loseAnswer { _ = try await takeOver() }
      #expect(try await takeOver() == held.token)
      await process.end()
    }
  }

  @Test("A lock whose answer was lost blocks no other caller, and does not end the other locks")
  func unconfirmedLock() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let process = Process(site.rootFilesystem)
      try await site.rootFilesystem.makeDirectory("/site/directory")
      try await site.rootFilesystem.put("/site/directory/file", [1])
      let file = try await process.open("/site/directory/file")
      let other = try await process.open("/site/directory/file")
      func loseLock(_ range: Range<UInt64>) async throws {
        site.siteGate.loseAnswers()
        await #expect(throws: FilesystemError.sector(.notServing)) { try await process.lock(file, .exclusive, range) }
        site.siteGate.open()
        await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
          try await process.lock(other, .exclusive, 10..<20)
        }
      }
      try await process.lock(file, .exclusive, 0..<10)
      try await loseLock(5..<20)
      await process.files.runDueMaintenance()
      // This request waits for the release that maintenance has begun.
      try await process.lock(file, .exclusive, 30..<40)
      try await process.lock(other, .exclusive, 10..<20)
      try await process.lock(other, nil)
      try await loseLock(10..<20)
      try await process.write("one", to: file)
      try await process.lock(other, .exclusive, 10..<20)
      await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
        try await process.lock(other, .exclusive, 0..<1)
      }
      await process.end()
    }
  }

  @Test("A file stays open exactly as long as the actor that owns it")
  func owners() async throws {
    struct Owner: ActorBehaviour {
      mutating func receive(_ message: Int, in context: ActorContext<Int>) {}
    }
    final class Others: Sendable {
      let ended = Mutex<Set<ActorAddress>?>([])
    }
    try await InProcessDomain.withFilesystem { _, filesystem in
      let others = Others()
      let process = Process(filesystem, ended: { _, actors in others.ended.withLock { $0?.intersection(actors) } })
      try await filesystem.put("/file", [1])
      // An actor of this process.
      let owner = try process.runtime.spawn { Owner() }
      let own = try await process.open("/file", owner: owner.address)
      // Actors of another process, from before and after its restart.
      let (former, later) = (
        try ActorAddress(process: "/node2", incarnation: 1, number: 5),
        try ActorAddress(process: "/node2", incarnation: 2, number: 5)
      )
      let remote = try await process.open("/file", owner: former)
      let successor = try await process.open("/file", owner: later)
      func isOpen(_ address: String) async -> Bool { (try? await process.read(address)) != nil }
      for _ in 0..<3 {
        // Using a file does not keep it open.
        process.wait(OpenFileLimits.lease * 0.8)
        await process.files.runDueMaintenance()
        for file in [own, remote, successor] { #expect(await isOpen(file)) }
      }
      owner.stop()
      try await owner.waitForEnd()
      others.ended.withLock { $0 = [former] }
      process.wait(OpenFileLimits.lease * 0.5)
      await process.files.runDueMaintenance()
      #expect(await !isOpen(own))
      #expect(await !isOpen(remote))
      #expect(await isOpen(successor))
      // An unreachable actor may still exist.
      others.ended.withLock { $0 = nil }
      process.wait(OpenFileLimits.lease * 0.9)
      await process.files.runDueMaintenance()
      #expect(await isOpen(successor))
      process.wait(OpenFileLimits.lease * 0.2)
      #expect(await !isOpen(successor))
      await process.files.runDueMaintenance()
      await process.files.runDueMaintenance()
      #expect(process.files.openingCount == 0)
      await process.end()
    }
  }

  @Test("Locks taken and released during renewals are not lost")
  func keeping() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let clock = Process.Clock()
      let process = Process(filesystem, clock: clock)
      try await filesystem.put("/file", [1])
      let file = try await process.open("/file")
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          for _ in 0..<150 {
            try await process.lock(file, .exclusive)
            try await process.write("x", to: file)
            try await process.lock(file, nil)
            // Renewals are due in each round.
            clock.offset.withLock { $0 += OpenFileLimits.maintenanceInterval * 1.01 }
          }
        }
        group.addTask {
          while !Task.isCancelled {
            await process.files.runDueMaintenance()
            _ = try process.files.renewLeases([file], for: InProcessDomain.owner)
            // This loop never suspends, and the first task may need this thread.
            await Task.yield()
          }
        }
        try await group.next()
        group.cancelAll()
      }
      await process.end()
    }
  }

  @Test("The owner of a file must exist, so that no file keeps itself open")
  func ownership() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [1])
      let first = try ActorAddress(parsing: try await process.open("/file"))
      let next = try ActorAddress(process: first.processPath, incarnation: first.runID, number: first.number + 1)
      await #expect(throws: FilesystemError.notOpen) { try await process.open("/file", owner: next) }
      let elsewhere = try ActorAddress(process: "/node2", incarnation: 1, number: 1)
      await #expect(throws: FilesystemError.ownerUnreachable) { try await process.open("/file", owner: elsewhere) }
    }
  }

  @Test("A lock request waits while another holder has the lock")
  func waiting() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [1])
      let (one, other) = (try await process.open("/file"), try await process.open("/file"))
      try await process.lock(one, .exclusive)
      async let waiting = process.lock(other, .exclusive, within: .seconds(10))
      await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
        try await process.lock(other, .exclusive, within: .milliseconds(30))
      }
      let token = try await process.lock(one, .exclusive)
      try await process.lock(one, nil)
      #expect(try await waiting > token)
    }
  }

  private final class HandoverCounts: Sendable {
    let pauses = Atomic(0)
    let grants = Atomic(0)
  }

  @Test("A release wakes all waiters once, without a poll", arguments: ["unlock", "downgrade", "close"])
  func handover(release: String) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let counts = HandoverCounts()
      // No pause ends by itself.
      let process = Process(
        filesystem,
        sleep: { _ in
          counts.pauses.add(1, ordering: .relaxed)
          try await Task.sleep(for: .seconds(3_600))
        })
      try await filesystem.put("/file", [1])
      var waiters: [String] = []
      for _ in 0..<3 { waiters.append(try await process.open("/file")) }
      let holder = try await process.open("/file")
      try await process.lock(holder, .exclusive)
      try await withThrowingTaskGroup(of: Void.self) { group in
        for waiter in waiters {
          group.addTask {
            try await process.lock(waiter, .shared, within: .seconds(10))
            counts.grants.add(1, ordering: .relaxed)
          }
        }
        try await eventually("all requests wait") { counts.pauses.load(ordering: .relaxed) == 3 }
        if release == "close" {
          try await process.files.close([holder], for: InProcessDomain.owner)
        } else {
          try await process.lock(holder, release == "unlock" ? nil : .shared)
        }
        try await eventually("all requests are granted") { counts.grants.load(ordering: .relaxed) == 3 }
      }
      #expect(counts.pauses.load(ordering: .relaxed) == 3)
      await process.end()
    }
  }

  @Test("A waiter that closes its file leaves the queue")
  func closedWaiter() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [1])
      let (holder, waiter) = (try await process.open("/file"), try await process.open("/file"))
      let token = try await process.lock(holder, .exclusive)
      await #expect(throws: FilesystemError.sector(.locked(by: path("/owner")))) {
        try await process.lock(waiter, .exclusive, within: .milliseconds(1))
      }
      try await process.files.close([waiter], for: InProcessDomain.owner)
      try await process.lock(holder, nil)
      #expect(try await process.lock(holder, .exclusive) > token)
    }
  }

  @Test("A lock request stops waiting when its call ends")
  func abandonedWait() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [1])
      let (one, other) = (try await process.open("/file"), try await process.open("/file"))
      let token = try await process.lock(one, .exclusive)
      // The process's clock stands still, so the request would wait forever.
      await withServerContextRPCCancellationHandle { call in
        let waiting = Task {
          try await FilesystemServiceHandler.cancellingWithCall { () async throws(FilesystemError) in
            try await process.files.lock(
              other, .exclusive, 0..<UInt64.max, within: .seconds(10), for: InProcessDomain.owner)
          }
        }
        call.cancel()
        await #expect(throws: FilesystemError.self) { try await waiting.value }
      }
      try await process.lock(one, nil)
      #expect(try await process.lock(one, .exclusive, within: .seconds(10)) > token)
    }
  }

  @Test("A query names the conflicting lock without locking anything")
  func findLock() async throws {
    try await Self.with { process in
      try await process.filesystem.put("/file", [1])
      let (one, other) = (try await process.open("/file"), try await process.open("/file"))
      func find(_ kind: LockKind, _ range: Range<UInt64>, for address: String) async throws -> ConflictingLock? {
        try await process.files.findConflictingLock(against: kind, range, of: address, for: InProcessDomain.owner)
      }
      try await process.lock(one, .shared, 10..<20)
      #expect(try await find(.shared, 0..<100, for: other) == nil)
      #expect(try await find(.exclusive, 0..<10, for: other) == nil)
      let found = ConflictingLock(kind: .shared, range: 10..<20, owner: path("/owner"))
      #expect(try await find(.exclusive, 0..<100, for: other) == found)
      #expect(try await find(.exclusive, 0..<100, for: one) == nil)
      try await process.lock(one, .exclusive)
      try await process.lock(one, nil)
      #expect(try await find(.exclusive, 0..<100, for: other) == nil)
    }
  }
}
