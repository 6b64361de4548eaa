// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

func claim(_ number: UInt8) -> [UInt8] { [UInt8](repeating: number, count: 16) }

extension InProcessCluster {
  /// Delegates a directory to a new cluster, and allocates the cluster's generation.
  @discardableResult
  func delegate(_ directory: TestInode, by process: TestPrincipal) async throws -> Generation {
    let generation = try await self.group.generations.allocateGeneration(claim: claim(200), for: process.path)
    var directory = directory
    directory.attributes.servedByGeneration = generation
    try await self.apply(directory.commit(.attributes, by: process), by: process)
    return generation
  }
}

/// The cluster of the delegated directory /site-b in this process, of generation 2. It has copies of the credentials
/// in /site-b.
struct DelegatedCluster: Sendable {
  static let generation: Generation = 2
  static let home = ClusterHome(directory: file(70), path: path("/site-b"))

  private let cluster: InProcessCluster
  /// A process that only has the filesystem mark.
  let fs: TestPrincipal

  /// Tells the cluster that Ann owns `/` and the home, and that both have the mode 0755.
  func provideDirectoriesAbove() throws {
    let rules = AccessRules(owner: self.domain.ann.path, group: .root, mode: Mode(truncating: 0o755))
    let directories = [FileID.rootDirectory, Self.home.directory].map {
      AttributesPart(fileID: $0, version: 1, type: .directory, rules: rules, changed: 1, created: 1)
    }
    try self.group.provideAncestorAttributes { directories }
  }

  init() async throws {
    let domain = try InhabitedDomain()
    let nas = try domain.principal(.process, "/site-b/nas1", services: [.sector])
    self.fs = try domain.principal(.process, "/site-b/fs1", services: [.filesystem])
    self.cluster = try await InProcessCluster(
      nas, of: domain, generation: Self.generation,
      bootstrap: InitialHomeData(home: Self.home, members: [Self.entry(nas, 71), Self.entry(self.fs, 72)]))
    self.cluster.confirmationTime.withLock { $0 = .now }
  }

  var domain: InhabitedDomain { self.cluster.domain }
  /// The only member.
  var nas: TestPrincipal { self.cluster.member }
  var group: SectorCluster { get throws { try self.cluster.group } }

  /// A credential file in the directory, as the cluster above reports it.
  static func entry(_ principal: TestPrincipal, _ inode: UInt64) -> CredentialEntry {
    CredentialEntry(fileID: file(inode), directory: Self.home.directory, credential: principal.file)
  }

  /// Reopens the store, after an orderly close or a crash.
  func reopen(orderly: Bool) async throws { try await self.cluster.reopen(orderly: orderly) }

  /// Confirms a principal for 30 seconds, as its own cluster would.
  func confirm(_ principal: TestPrincipal, services: [Service] = []) throws {
    try self.group.remotePrincipals.confirm(
      .init(
        path: principal.path, keyID: principal.credential.keyID, kind: principal.credential.kind, services: services),
      for: .seconds(30))
  }

  /// Advances the clock by which confirmations expire.
  func pass(_ duration: Duration) { self.cluster.confirmationTime.withLock { $0? += duration } }

  /// A new inode that belongs to Ann, not committed yet.
  ///
  /// - Parameter principal: The creator; nil for a filesystem service.
  func inode(
    _ type: FileType = .file, mode: UInt32 = 0o644, in directory: FileID, by principal: TestPrincipal? = nil
  ) async throws -> TestInode {
    let rules = AccessRules(owner: self.domain.ann.path, group: .root, mode: Mode(truncating: mode))
    return TestInode(try await self.cluster.number(for: principal), type: type, rules: rules, in: directory)
  }

  @discardableResult
  func apply(_ commit: Commit, by principal: TestPrincipal) async throws -> CommitReceipt {
    try await self.cluster.apply(commit, by: principal)
  }
}
