// SPDX-License-Identifier: Apache-2.0

import Foundation
package import Inodes
package import SectorStore
package import Sectors
package import Synchronization
package import TestDomains
import TestSupport
import Testing
package import Trust

/// A cluster of one member in this process, with a real store in its own directory. Tests call it directly, without a
/// network.
package final class InProcessCluster: Sendable {
  package let domain: InhabitedDomain
  /// The only member.
  package let member: TestPrincipal
  private let generation: Generation
  private let scratch: Scratch
  private let opened = Mutex<SectorCluster?>(nil)
  /// Added to the clock that leases use.
  package let clockAdvance = Mutex(Duration.zero)
  /// The time by which confirmed principals of other clusters expire; nil for the real one.
  package let confirmationTime = Mutex<ContinuousClock.Instant?>(nil)

  /// Inode numbers that every test domain has.
  package enum Inodes {
    package static let node: UInt64 = 3
    package static let ann: UInt64 = 4
    package static let bob: UInt64 = 5
    package static let cleo: UInt64 = 6
    /// The directory /staff, owned by Ann.
    package static let staff: UInt64 = 7
    /// The first free number.
    package static let free: UInt64 = 8
  }

  /// The cluster of the root directory. Its member is `/node1`.
  package convenience init() async throws {
    let domain = try InhabitedDomain()
    try await self.init(domain.node, of: domain)
    try await self.format()
  }

  /// - Parameter bootstrap: the home and the members of a delegated directory's cluster.
  package init(
    _ member: TestPrincipal, of domain: InhabitedDomain, generation: Generation = .root,
    bootstrap: InitialHomeData? = nil
  ) async throws {
    self.domain = domain
    self.member = member
    self.generation = generation
    self.scratch = try Scratch()
    try SectorStore.create(at: self.directory + "/store", Self.configuration(generation))
    try await self.open(bootstrap)
  }

  deinit { self.opened.withLock { $0 }?.store.stopWithoutCheckpoint() }

  package var directory: String { self.scratch.path }

  /// Settings of a small store.
  package static func configuration(_ generation: Generation = .root) -> StoreConfiguration {
    var configuration = StoreConfiguration(generation: generation.rawValue)
    configuration.logSegmentBytes = 4 << 20
    configuration.dataFileGrowthBytes = 1 << 20
    return configuration
  }

  package var group: SectorCluster {
    get throws { try #require(self.opened.withLock { $0 }) }
  }

  private func open(_ bootstrap: InitialHomeData? = nil) async throws {
    let store = try SectorStore.open(at: self.directory + "/store", Self.configuration(self.generation))
    do {
      let group = try await SectorCluster(
        store: store, generation: self.generation, sectorSize: store.configuration.sectorSize,
        member: .init(credential: self.member.credential, key: self.member.key), verifier: self.domain.verifier,
        signatures: SignatureCache(), now: presentTime, bootstrap: bootstrap,
        remotePrincipals: RemotePrincipals(now: { [weak self] in self?.confirmationTime.withLock { $0 } ?? .now }),
        uptime: { [weak self] in .now + (self?.clockAdvance.withLock { $0 } ?? .zero) })
      self.opened.withLock { $0 = group }
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  /// Reopens the store, after an orderly close or a crash.
  ///
  /// - Parameter change: Runs on the store while it belongs to no cluster.
  package func reopen(orderly: Bool, after change: ((SectorStore) async throws -> Void)? = nil) async throws {
    let group = try #require(self.opened.withLock { $0.take() })
    if orderly { try await group.store.close() } else { group.store.stopWithoutCheckpoint() }
    if let change {
      let store = try SectorStore.open(
        at: self.directory + "/store", Self.configuration(self.generation), appliesLog: true)
      defer { store.stopWithoutCheckpoint() }
      try await change(store)
    }
    try await self.open()
  }

  private func format() async throws {
    let domain = self.domain
    var commit = Commit()
    _ = try await self.group.allocateInodes(UInt32(Inodes.free) - 3)
    let rules = AccessRules(owner: domain.ann.path, group: .root, mode: Mode(truncating: 0o755))
    var superblock = TestInode(file(1), type: .superblock, rules: rules)
    superblock.links.parents = []
    commit.records.append(try superblock.next(by: domain.node))
    var root = TestInode(.rootDirectory, type: .directory, rules: rules)
    root.links.parents = []
    commit.records.append(try root.next(by: domain.node))
    for (number, principal) in [
      (Inodes.node, domain.node), (Inodes.ann, domain.ann), (Inodes.bob, domain.bob), (Inodes.cleo, domain.cleo),
    ] {
      var inode = TestInode(file(number), type: .credential, rules: rules)
      inode.credential = principal.file.bytes
      if number == Inodes.cleo { inode.links.parents = [file(Inodes.staff)] }
      commit.records.append(try inode.next(by: domain.node))
    }
    var staff = TestInode(file(Inodes.staff), type: .directory, rules: rules)
    commit.records.append(try staff.next(by: domain.node))
    try await self.apply(commit, by: domain.node)
  }

  // MARK: Files

  /// Allocates an inode number, for the filesystem service or for a principal that creates inodes itself.
  package func number(for principal: TestPrincipal? = nil) async throws -> FileID {
    let number = try await self.group.allocateInodes(1, for: principal?.path)
    return FileID(generation: self.generation, inode: InodeNumber(number))
  }

  /// Creates a file of Ann's in the root directory, committed by the filesystem service.
  package func makeFile(
    mode: UInt32 = 0o644, type: FileType = .file, group: TreePath = .root, entries: [AccessEntry] = [],
    sectors: [UInt64: [UInt8]] = [:]
  ) async throws -> TestInode {
    let rules = AccessRules(owner: self.domain.ann.path, group: group, mode: Mode(truncating: mode), entries: entries)
    var inode = TestInode(try await self.number(), type: type, rules: rules)
    try inode.write(sectors)
    try await self.apply(inode.commit(by: self.domain.node), by: self.domain.node)
    return inode
  }

  /// Adds a credential file to a directory, as a filesystem service does.
  @discardableResult
  package func add(_ principal: TestPrincipal, to directory: FileID) async throws -> TestInode {
    let rules = AccessRules(owner: self.domain.ann.path, group: .root, mode: Mode(truncating: 0o644))
    var inode = TestInode(try await self.number(), type: .credential, rules: rules, in: directory)
    inode.credential = principal.file.bytes
    try await self.apply(inode.commit(by: self.domain.node), by: self.domain.node)
    return inode
  }

  /// Fails if the commit is not applied.
  @discardableResult
  package func apply(_ commit: Commit, by principal: TestPrincipal) async throws -> CommitReceipt {
    let outcome = try await self.group.perform(commit, by: principal.credential)
    guard case .applied(let receipt) = outcome else { throw TestError("\(outcome)") }
    return receipt
  }

  /// Reads and verifies a whole file; nil if it does not exist.
  package func read(_ inode: TestInode) async throws -> [UInt64: [UInt8]]? {
    let group = try self.group
    guard let record = try await group.record(inode.fileID) else { return nil }
    try await group.verify(record)
    var tree = IntegrityTree(record.content.part)
    let all = 0..<record.content.part.sectorCount
    while case let missing = tree.missing(for: all), !missing.isEmpty {
      for key in missing {
        let range = try await group.read(
          inode.fileID, level: key.level, indexes: key.index..<key.index + 1, version: record.version)
        try tree.insert(Array(#require(range[key.index])), at: key)
      }
    }
    var contents: [UInt64: [UInt8]] = [:]
    for index in all {
      let leaf = try tree.leaf(at: index)
      let range = try await group.read(inode.fileID, level: 0, indexes: index..<index + 1, version: record.version)
      if leaf.isHole { continue }
      var plain: [UInt8] = []
      try inode.cipher.open(Array(#require(range[index])), leaf: leaf, at: index, range: 0..<4_096, into: &plain)
      contents[index] = plain
    }
    return contents
  }
}

/// Nanoseconds since 1970 UTC.
package func presentTime() -> Int64 { Int64(Date.now.timeIntervalSince1970 * 1e9) }
