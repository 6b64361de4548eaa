// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Filesystem
internal import Foundation
internal import Inodes
internal import Logging
internal import NIOPosix
internal import SectorStore
internal import Sectors
internal import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Determines the generation of a process with the service `sector` in a delegated directory: the one that already
/// serves the directory, or a new one if the process is the first.
///
/// For a new one, the root's cluster allocates a number, the process makes a store for it, and then marks the directory
/// as served by this generation. Only one process can win that commit. A loser deletes its empty store and joins the
/// winner's cluster; its number stays unused. After a crash at any point, the process continues from the state in its
/// description.
struct GenerationClaim: Sendable {
  struct Outcome: Sendable {
    let generation: Generation
    /// Set only if this process has just won the claim. The receiver must serve or close the socket.
    var socket: ListeningSocket?
  }

  let directory: NodeDirectory
  let identity: NodeDirectory.Identity
  let parent: ParentCluster
  let pool: NIOThreadPool
  let files: any FileLayer
  /// Listens at the address of this process.
  let listen: @Sendable () async throws -> ListeningSocket
  let logger: Logger

  /// Returns the generation, when everything needed to serve or join it is on the disk.
  func determineGeneration() async throws -> Outcome {
    while true {
      let record = try await self.parent.homeRecord()
      if let generation = record.attributes.part.servedByGeneration {
        try self.recordGeneration(generation)
        return Outcome(generation: generation)
      }
      try await self.requireNoForgottenStore()
      let generation = try await self.allocateGeneration()
      let volume = try await self.parent.volume()
      try await self.makeStore(generation, sectorSize: volume.sectorSize)
      do {
        return try await self.takeOver(record, as: generation, in: volume)
      } catch SectorError.conflict {
        continue
      } catch SectorError.generationUnknown(let refused) {
        // The directory was taken back from this generation, or the root's cluster was restored from a backup that does
        // not know it.
        try self.forgetClaim()
        throw SectorError.generationUnknown(refused)
      }
    }
  }

  /// Throws if a new, empty cluster would hide the files of a site that its restored parent has forgotten.
  private func requireNoForgottenStore() async throws {
    for number in try self.directory.storedGenerations() {
      // The store of a failed claim was never served, and so lacks this list.
      guard OwnerOnlyFiles.exists(self.directory.formerCredentials(generation: number)) else { continue }
      let path: String = self.directory.store(generation: number)
      let isRetired: Bool = try await self.pool.runIfActive {
        (try? UnservedStore.isRetired(at: path, files: self.files)) ?? false
      }
      if isRetired { continue }
      throw NodeError.restoreFailed(
        "the parent cluster does not know the store \(path); run 'btnode reattach' if the parent was restored, or move "
          + "the store away if the site was drained")
    }
  }

  /// Requests a number. Stores the claim first, because the same claim always gets the same number.
  private func allocateGeneration() async throws -> Generation {
    let new = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
    let storedState = try StoredNodeState.update(in: self.directory) { $0.claim = $0.claim ?? new }
    if let number = storedState.claimedGeneration { return Generation(number) }
    let claim = storedState.claim ?? new
    let number = try await self.parent.rootVolume().cluster.call(.read) { call in
      try await call.sectors.allocateGeneration(.with { $0.claim = claim }, options: call.options).generation
    }
    guard number > Generation.root.rawValue else { throw SectorError.malformedAnswer("generation") }
    try StoredNodeState.update(in: self.directory) { $0.claimedGeneration = number }
    self.logger.notice("the root's cluster has allocated a generation", metadata: ["generation": "\(number)"])
    return Generation(number)
  }

  /// Makes the store of a new cluster with this process as its only member, unless it exists.
  private func makeStore(_ generation: Generation, sectorSize: Int) async throws {
    let path = self.directory.store(generation: generation.rawValue)
    if StoreLocation(path, files: self.files).hasStore { return }
    let members = try await self.parent.homeCredentials()
    guard members[self.identity.credential.path] != nil else {
      throw NodeError.wrongCredential("it was removed from the domain")
    }
    let bootstrap = InitialHomeData(
      home: self.parent.home.clusterHome, members: members.values.sorted { $0.path < $1.path })
    let (files, identity) = (self.files, self.identity)
    let limits: [QuotaSetting] = try await self.parent.volume().quotaSettings(for: identity.credential)
    let lastLockToken: UInt64 = try await self.parent.volume().lastLockToken()
    // This makes the store completely, or not at all.
    try await OwnerOnlyFiles.createDirectoryAtomically(path) { temporary in
      let configuration = StoreConfiguration(generation: generation.rawValue, sectorSize: sectorSize)
      let opened = try await self.pool.runIfActive {
        Result { () throws(StoreError) in
          try SectorStore.create(at: temporary, configuration, files: files)
          return try SectorStore.open(at: temporary, files: files)
        }
      }
      let store: SectorStore
      do throws(StoreError) { store = try opened.get() } catch { throw NodeError.store(path, error) }
      do {
        let cluster = try await SectorCluster(
          store: store, generation: generation, sectorSize: sectorSize,
          member: SectorCluster.SigningMember(credential: identity.credential, key: identity.keys.signing),
          verifier: self.parent.verifier, signatures: SignatureCache(), now: WallClock.nanoseconds,
          bootstrap: bootstrap)
        try await cluster.quotas.inheritQuotas(limits)
        try await cluster.locks.continueTokens(after: lastLockToken)
      } catch {
        store.stopWithoutCheckpoint()
        throw error
      }
      do throws(StoreError) { try await store.close() } catch { throw NodeError.store(path, error) }
    }
  }

  /// Listens, and then marks the directory as served. The parent cluster sends callers here from the moment of that
  /// commit, and their connections must wait for the server instead of being refused.
  private func takeOver(_ record: InodeRecord, as generation: Generation, in volume: RemoteVolume) async throws
    -> Outcome
  {
    // If this fails, the server tries again and reports the error.
    let socket = try? await self.listen()
    do {
      try await Self.markServed(record, by: generation, in: volume, self.identity)
      try self.recordGeneration(generation)
    } catch {
      await socket?.close()
      throw error
    }
    return Outcome(generation: generation, socket: socket)
  }

  /// Delegates the directory to its running cluster again, if the parent was restored to a time before the delegation.
  /// Its permissions were lost, so this throws until it is private, or has its own list of people.
  static func reclaim(
    for cluster: SectorCluster, from parent: ParentCluster, isInShare: Bool, _ identity: NodeDirectory.Identity
  ) async throws {
    let (record, own): (InodeRecord, Generation) = (try await parent.homeRecord(), cluster.generation)
    // Check this after reading the record: a drain retires the cluster before it ends the delegation.
    guard try await cluster.freezeState() == .open else { return }
    if let served = record.attributes.part.servedByGeneration {
      if served == own { return }
      throw NodeError.restoreFailed("generation \(served) serves \(parent.home.path) instead of \(own); drain it first")
    }
    let mode: Mode = record.attributes.part.rules.mode
    if record.attributes.part.share == nil, isInShare || !mode.group.isEmpty || !mode.others.isEmpty {
      let remedy: String =
        isInShare ? "choose its users with 'btrpc share'" : "run 'btrpc chmod 0700 \(parent.home.path)'"
      throw NodeError.restoreFailed(
        "\(parent.home.path) has lost its permissions, so its files stay hidden until you \(remedy)")
    }
    let request = Blocktree_V1_AllocateGenerationRequest.with {
      $0.claim = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
      $0.formerGeneration = own.rawValue
    }
    _ = try await parent.rootVolume().cluster.call(.read) { call in
      try await call.sectors.allocateGeneration(request, options: call.options).generation
    }
    try await self.markServed(record, by: own, in: parent.volume(), identity)
  }

  /// Marks the directory as served by a generation. Throws `conflict` if the directory has changed since `record` was
  /// read.
  private static func markServed(
    _ record: InodeRecord, by generation: Generation, in volume: RemoteVolume, _ identity: NodeDirectory.Identity
  ) async throws {
    let signer = RecordSigner(key: identity.keys.signing, chainDigest: identity.credential.chainDigest)
    var attributes = record.attributes.part
    attributes.version = record.version.next
    attributes.servedByGeneration = generation
    attributes.changed = WallClock.nanoseconds()
    attributes.actingFor = nil
    var commit = Commit()
    commit.records = [
      InodeRecord(
        fileID: record.fileID, version: record.version.next, content: record.content,
        attributes: try signer.sign(attributes), links: record.links, credential: record.credential)
    ]
    _ = try await volume.perform(commit, by: identity.credential)
  }

  private func recordGeneration(_ generation: Generation) throws {
    let claimed = try StoredNodeState(readingFrom: self.directory.stateFile).claimedGeneration
    if let claimed, claimed != generation.rawValue {
      // Remove the store of the claimed generation. It has never had any content.
      OwnerOnlyFiles.removeTree(self.directory.store(generation: claimed))
      self.logger.notice(
        "another node serves the directory already: joining its cluster",
        metadata: ["generation": "\(generation)"])
    }
    try StoredNodeState.update(in: self.directory) {
      ($0.claim, $0.claimedGeneration, $0.generation) = (nil, nil, generation.rawValue)
    }
  }

  /// Lets the next attempt request another number.
  private func forgetClaim() throws {
    try StoredNodeState.update(in: self.directory) { ($0.claim, $0.claimedGeneration) = (nil, nil) }
  }
}
