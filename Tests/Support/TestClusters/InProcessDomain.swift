// SPDX-License-Identifier: Apache-2.0

import Crypto
package import Filesystem
import Inodes
package import NIOPosix
import SectorStore
package import Sectors
package import TestDomains
import TestSupport
package import Trust

/// A domain with one process and one person. Its clusters run in this process, with real stores in a temporary
/// directory, and tests call them directly.
package final class InProcessDomain: Certifier, Sendable {
  package static let owner = CallerIdentity.principal(path("/owner"))

  package let authority: CertificateAuthority
  package let process: TestPrincipal
  package let person: TestPrincipal
  package let pool = NIOThreadPool(numberOfThreads: 1)
  private let scratch: Scratch

  private init(sectorSize: Int, addresses: [NetworkAddress]) async throws {
    self.scratch = try Scratch()
    let domain = try TestDomain()
    self.authority = domain.authority
    self.process = try domain.principal(
      .process, "/node1", services: [.sector, .filesystem], addresses: addresses)
    self.person = try domain.principal(.user, "/owner")
    self.pool.start()
    try SectorStore.create(at: self.directory, StoreConfiguration(generation: 1, sectorSize: sectorSize))
    try await self.withGroup { group in
      let format = DomainInitializer(
        process: self.process.file, person: self.person.file, root: AgreementPrivateKey().publicKey,
        domain: self.authority.domain, time: presentTime(), isClosed: false)
      try await format.commit(
        to: group, as: self.process.credential,
        signer: RecordSigner(
          key: self.process.key, chainDigest: self.process.credential.chainDigest, cache: group.signatures))
    }
  }

  /// Runs `body` with a new domain, and removes the domain afterwards.
  ///
  /// - Parameter addresses: where the process says that it can be reached.
  package static func with(
    sectorSize: Int = 4_096, addresses: [NetworkAddress] = [], _ body: (InProcessDomain) async throws -> Void
  ) async throws {
    let domain = try await InProcessDomain(sectorSize: sectorSize, addresses: addresses)
    do { try await body(domain) } catch {
      try await domain.pool.shutdownGracefully()
      throw error
    }
    try await domain.pool.shutdownGracefully()
  }

  /// The directory of the root cluster's store.
  package var directory: String { "\(self.scratch.path)/store" }

  /// Opens the root cluster's store like a starting process, and closes it afterwards.
  package func withGroup<Result>(
    uptime: @escaping @Sendable () -> ContinuousClock.Instant = { .now }, _ body: (SectorCluster) async throws -> Result
  ) async throws -> Result {
    try await self.withCluster(at: self.directory, self.process, uptime: uptime, body)
  }

  /// Gives a directory a cluster of its own while `body` runs. Both clusters know each other's processes, as after a
  /// first request.
  ///
  /// - Parameters:
  ///   - path: a directory of the root cluster.
  ///   - process: the only member. Its credential must be in the directory.
  ///   - admission: the result of adding that credential.
  package func withCluster(
    serving path: TreePath, by process: TestPrincipal, _ admission: JoinData, below root: SectorCluster,
    _ body: (SectorCluster) async throws -> Void
  ) async throws {
    let generation = try await root.generations.allocateGeneration(
      claim: [UInt8](repeating: 7, count: 16), for: process.path)
    let store = "\(self.scratch.path)/store-\(generation.rawValue)"
    try SectorStore.create(at: store, StoreConfiguration(generation: generation.rawValue))
    let entry = CredentialEntry(
      fileID: admission.file.fileID, directory: admission.credentialDirectory, credential: process.file)
    let bootstrap = InitialHomeData(
      home: ClusterHome(directory: admission.credentialDirectory, path: path), members: [entry])
    try await self.withCluster(at: store, process, bootstrap) { cluster in
      try await Self.delegate(admission.credentialDirectory, to: generation, root, process)
      for (group, credential) in [(cluster, self.process.credential), (root, process.credential)] {
        group.remotePrincipals.confirm(
          .init(path: credential.path, keyID: credential.keyID, kind: .process, services: [.sector, .filesystem]),
          for: .seconds(3_600))
      }
      try await body(cluster)
    }
  }

  private func withCluster<Result>(
    at directory: String, _ member: TestPrincipal, _ bootstrap: InitialHomeData? = nil,
    uptime: @escaping @Sendable () -> ContinuousClock.Instant = { .now }, _ body: (SectorCluster) async throws -> Result
  ) async throws -> Result {
    let store = try SectorStore.open(at: directory)
    do {
      let group = try await SectorCluster(
        store: store, generation: Generation(store.configuration.generation),
        sectorSize: store.configuration.sectorSize,
        member: .init(credential: member.credential, key: member.key), verifier: self.verifier,
        signatures: SignatureCache(), now: presentTime, bootstrap: bootstrap, uptime: uptime)
      let result = try await body(group)
      try await store.close()
      return result
    } catch {
      store.stopWithoutCheckpoint()
      throw error
    }
  }

  /// Marks the directory as served by this generation.
  private static func delegate(
    _ directory: FileID, to generation: Generation, _ root: SectorCluster, _ process: TestPrincipal
  ) async throws {
    guard let record = try await root.record(directory) else { throw FilesystemError.notFound }
    var attributes = record.attributes.part
    attributes.version = record.version.next
    attributes.servedByGeneration = generation
    attributes.actingFor = nil
    var commit = Commit()
    commit.records = [
      InodeRecord(
        fileID: directory, version: record.version.next, content: record.content,
        attributes: try process.signer.sign(attributes), links: record.links, credential: record.credential)
    ]
    _ = try await root.perform(commit, by: process.credential)
  }
}
