// SPDX-License-Identifier: Apache-2.0

import FUSE
import Foundation
import Synchronization
import TestSupport
import Testing
import Trust

@testable import BlocktreeClient
@testable import Mount

@Suite("The kernel's cache under leases")
struct KernelLeasesTests {
  private final class RecordingKernel: KernelCache {
    let canExpireNames: Bool
    /// The number of further notifications for which the kernel does not know the node yet.
    let unknownNodeCount = Mutex(0)
    private let notifications = Mutex<[FUSENotification]>([])

    init(canExpireNames: Bool) { self.canExpireNames = canExpireNames }

    func take() -> [FUSENotification] { self.notifications.withLock { exchange(&$0, with: []) } }

    func expireAttributes(of node: FUSENode) -> Bool {
      self.notifications.withLock { $0.append(.attributes(node)) }
      return self.unknownNodeCount.withLock { count in
        defer { count = max(count - 1, 0) }
        return count == 0
      }
    }

    func expireNames(_ names: [[UInt8]], in directory: FUSENode, removes: Bool) async {
      self.notifications.withLock {
        $0 += names.map { removes ? .name($0, in: directory) : .expiredName($0, in: directory) }
      }
    }
  }

  private static let leaseDuration = Duration.seconds(3_600)
  private let file = FileInfo.leased(1)
  private let directory = FileInfo.leased(2, type: .directory)
  private let link = FileInfo.leased(3, type: .symbolicLink)
  private let node = FUSENode(rawValue: 7)
  private let kernel = RecordingKernel(canExpireNames: true)
  private let leases: MountLeases
  private let lender: KernelLeases

  /// The leases cover the names "f", "d" and "l". The client never connects.
  init() throws {
    let root = try CertificateAuthority(newRoot: SigningKey(), at: .now).root
    let profile = try Profile(
      anonymousWithRoot: root.pemRepresentation, processes: [.init(path: "/node", addresses: ["127.0.0.1:1"])])
    self.leases = MountLeases(try Client(profile), root: .root, MemoryCacheSize(mebibytes: 64), BackgroundWork())
    self.lender = KernelLeases(self.leases, self.kernel)
    var test = TestLeaseCache()
    test.cache.renew(until: test.now + Self.leaseDuration, returned: [], at: test.now)
    try test.list(["f": self.file, "d": self.directory, "l": self.link])
    self.leases.withCache { cache, _ in cache = test.cache }
  }

  private func lend(_ name: String, _ info: FileInfo, by lender: KernelLeases? = nil) throws -> Duration {
    (lender ?? self.lender).lendName(.init(.root, try PathComponent(name)), in: .root, of: info)
  }

  @Test("The kernel may cache only data that a lease covers, and not beyond the lease")
  func lending() throws {
    for duration in [try self.lend("f", file), lender.lendAttributes(file, of: node, isOpen: false)] {
      #expect(duration > .zero && duration <= Self.leaseDuration)
    }
    var changed = file
    changed.version += 1
    #expect(lender.lendAttributes(changed, of: node, isOpen: false) == .zero)
    #expect(try self.lend("f", directory) == .zero && self.lend("x", file) == .zero && self.lend("l", link) == .zero)
    #expect(try self.lend("f", file, by: KernelLeases(leases, RecordingKernel(canExpireNames: false))) == .zero)
  }

  @Test("A name counts as just lent until it is recalled")
  func justLent() async throws {
    #expect(!lender.hasJustLentName(of: file.id))
    // On a busy machine, too much time can pass between the two calls.
    try await eventually { try self.lend("f", file) > .zero && lender.hasJustLentName(of: file.id) }
    #expect(!lender.hasJustLentName(of: directory.id))
    await lender.expireNames(of: file.id)
    #expect(!lender.hasJustLentName(of: file.id))
  }

  @Test("After another client has removed a name, the kernel caches only the names of directories there")
  func contention() throws {
    leases.withCache { $0.forget(.names(link.id, in: [TestLeaseCache.directory]), at: $1 + Self.leaseDuration) }
    #expect(try self.lend("f", file) == .zero && self.lend("d", directory) > .zero)
  }

  @Test("After an own change, the kernel caches no names in the directory")
  func ownChange() throws {
    let name = try PathComponent("x")
    leases.withCache { _ = $0.beginChange(of: name, in: .root, at: $1 + Self.leaseDuration) }
    #expect(try self.lend("f", file) == .zero && self.lend("d", directory) == .zero)
  }

  @Test("A recall still notifies the kernel just after the validity that it was told", arguments: [false, true])
  func margin(ofName: Bool) async throws {
    // On a busy machine, an attempt can miss the margin. Without a margin, all attempts fail.
    try await eventually {
      leases.withCache { $0.renew(until: $1 + .milliseconds(20), returned: [], at: $1) }
      let validity = ofName ? try self.lend("f", file) : lender.lendAttributes(file, of: node, isOpen: false)
      try await Task.sleep(for: validity, clock: .suspending)
      await lender.expireAttributes(of: file.id) { _ in true }
      await lender.expireNames(of: file.id)
      return !kernel.take().isEmpty
    }
  }

  @Test("A recall of attributes notifies the kernel once, and only if it has them")
  func attributes() async {
    _ = lender.lendAttributes(file, of: node, isOpen: false)
    await lender.expireAttributes(of: directory.id) { _ in true }
    await lender.expireAttributes(in: [directory.id]) { _ in true }
    #expect(kernel.take() == [])
    await lender.expireAttributes(in: [TestLeaseCache.directory]) { _ in true }
    await lender.expireAttributes(of: file.id) { _ in true }
    #expect(kernel.take() == [.attributes(node)])
  }

  @Test("A recall waits for a slow program to receive a node, but not for a forgotten node", arguments: [true, false])
  func unprocessedAnswer(isExpected: Bool) async {
    _ = lender.lendAttributes(file, of: node, isOpen: false)
    kernel.unknownNodeCount.withLock { $0 = 100 }
    await lender.expireAttributes(of: file.id) { _ in isExpected }
    #expect(kernel.take().count == (isExpected ? 101 : 1))
  }

  @Test("A recall removes the only name of a file, and lets other names expire")
  func names() async throws {
    _ = (try self.lend("f", file), try self.lend("d", directory))
    for id in [file.id, directory.id, link.id, nil] { await lender.expireNames(of: id) }
    #expect(kernel.take() == [.name(Array("f".utf8), in: .root), .expiredName(Array("d".utf8), in: .root)])
    _ = try self.lend("f", file)
    await lender.expireNames(of: nil)
    #expect(kernel.take() == [.expiredName(Array("f".utf8), in: .root)])
  }

  @Test("A recall waits for a rename in the directory, and finds the name at its new place")
  func renaming() async throws {
    let (old, new) = (try PathComponent("f"), try PathComponent("g"))
    _ = try self.lend("f", file)
    let rename = FUSERequest(
      unique: 1, node: .root, uid: 0, gid: 0, callingThreadID: 0,
      operation: .rename(name: Array("f".utf8), directory: .root, newName: Array("g".utf8), []))
    var recall: Task<Void, Never>?
    _ = await lender.answering(rename) {
      #expect((try? self.lend("d", directory)) == .zero)
      recall = Task { await lender.expireNames(of: file.id) }
      try? await Task.sleep(for: .milliseconds(20))
      lender.noteMove(of: file.id, from: .init(.root, old), to: .init(.root, new))
      #expect(kernel.take() == [])
      return .done
    }
    await recall?.value
    #expect(Set(kernel.take()) == [.name(Array("f".utf8), in: .root), .name(Array("g".utf8), in: .root)])
    #expect(try self.lend("d", directory) > .zero)
  }
}

@Suite("The ledger of the kernel's cache")
struct KernelCacheLedgerTests {
  private let file = FileInfo.leased(1)
  private let now = SuspendingClock.now

  @Test("Taking back a name or attributes does not drop those that the kernel was given later")
  func givenAgain() throws {
    var ledger = KernelCacheLedger()
    let (place, expiry) = (NodeTable.EntryName(.root, try PathComponent("a")), now + .seconds(5))
    func give(at time: SuspendingClock.Instant) {
      _ = ledger.addName(of: file, at: place, until: expiry, now: time)
      ledger.add(
        .init(node: .root, directory: TestLeaseCache.directory, isOpen: false, givenAt: time, expiry: expiry),
        of: file.id)
    }
    give(at: now)
    let first = try #require(ledger.names(of: file.id, upTo: 1, at: now).first)
    give(at: now + .seconds(1))
    ledger.remove(first)
    ledger.removeAttributes(of: file.id, givenAt: now)
    ledger.removeExpired(at: now + .seconds(4))
    #expect(ledger.names(of: nil, upTo: 1, at: now) == [])
    #expect(ledger.names(of: nil, upTo: 2, at: now).count == 1 && ledger.attributes(of: file.id, at: now).count == 1)
    #expect(ledger.names(of: nil, upTo: 2, at: expiry) == [] && ledger.attributes(in: nil, at: expiry).isEmpty)
  }
}
