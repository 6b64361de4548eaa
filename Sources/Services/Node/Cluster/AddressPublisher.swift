// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Filesystem
internal import Inodes
internal import Logging
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// Publishes this process's addresses in its credential file, so that other processes can find it after it has moved.
/// The addresses are the only part of the file that a process writes itself.
///
/// It works even if no other process can reach this one: it calls the leader of the cluster that stores the credential
/// file.
struct AddressPublisher: Sendable {
  /// The cluster that stores the credential file of this process.
  enum StoringCluster: Sendable {
    /// The process's own cluster. Another member may lead it.
    case own(SectorCluster, others: Remote)
    case other(Remote)
  }

  /// Returns the volume that stores the file, for access over the network.
  typealias Remote = @Sendable () async throws(SectorError) -> RemoteVolume

  /// This process's credential.
  let identity: VerifiedCredential
  let key: SigningKey
  let storingCluster: StoringCluster
  /// The addresses where the process can be reached. Waits until they are known; nil when they never will be.
  let addresses: @Sendable () async -> [NetworkAddress]?
  let jobs: JobMonitor
  let logger: Logger
  /// Whether `addresses` can change while the process runs.
  var followsMachine: Bool = false

  private static let retryBackoff: Backoff = Backoff(from: .milliseconds(250), to: .seconds(10))
  /// How often the credential file is checked. It may have been replaced by one with other addresses.
  private static let credentialFileCheckInterval = Duration.seconds(60)
  /// The second check comes sooner, because a commit of this process's previous run may still have been in flight.
  private static let secondCheckDelay = Duration.seconds(10)
  private static let machineCheckInterval: Duration = .seconds(2)
  /// How long a member waits to catch up with its leader before it asks the other members for the file.
  private static let catchUpTimeout = Duration.seconds(2)

  func run() async {
    var (backoff, checkDelay): (Backoff, Duration) = (Self.retryBackoff, Self.secondCheckDelay)
    var published: (addresses: [NetworkAddress], nextCheck: ContinuousClock.Instant)?
    let worker: Worker = Worker("publishing the address", every: Self.machineCheckInterval, startsAtOnce: true)
    await worker.run(reportingTo: self.jobs) { round in
      let recent: [NetworkAddress]? = published.flatMap { $0.nextCheck > .now ? $0.addresses : nil }
      if recent != nil, !self.followsMachine { return }
      let addresses: [NetworkAddress] = await self.addresses() ?? []
      if addresses == recent { return }
      // Without addresses, keep the published ones.
      do { if !addresses.isEmpty { try await self.publish(addresses) } } catch {
        (published, round.interval) = (nil, backoff.next())
        throw error
      }
      published = (addresses, .now + checkDelay)
      (backoff, checkDelay) = (Self.retryBackoff, Self.credentialFileCheckInterval)
    }
  }

  /// Updates the credential file. The change is durable on a majority when this returns.
  func publish(_ addresses: [NetworkAddress]) async throws {
    guard let (file, volume) = try await self.outdatedCredentialFile(for: addresses) else { return }
    guard let record = try await volume.record(file) else { throw SectorError.notFound(file) }
    guard let next = try self.replacement(for: record, addresses) else { return }
    var commit = Commit()
    commit.records = [next]
    _ = try await volume.perform(commit, by: self.identity)
    self.logger.notice(
      "published the address of this node in its credential file",
      metadata: ["addresses": "\(addresses.map(\.description).joined(separator: " "))"])
  }

  /// The credential file, and the volume that accepts changes to it; nil when the file has these addresses already.
  private func outdatedCredentialFile(for addresses: [NetworkAddress]) async throws -> (Inodes.FileID, any Volume)? {
    let remote: Remote
    switch self.storingCluster {
    case .own(let cluster, let others):
      if await Self.isCurrent(cluster) {
        guard let entry = cluster.credentials.entry(self.identity.path) else { throw SectorError.permissionDenied }
        if entry.credential.addresses?.addresses.addresses == addresses { return nil }
        if cluster.isLeading { return (entry.fileID, cluster) }
        return (entry.fileID, try await others())
      }
      // This member's copy may be stale. It stays stale as long as the leader dials a wrong address.
      remote = others
    case .other(let other): remote = other
    }
    let volume = try await remote()
    guard let (file, credential) = try await self.credential(in: volume) else { throw SectorError.permissionDenied }
    if credential.addresses?.addresses.addresses == addresses { return nil }
    return (file, volume)
  }

  /// Whether this member is confirmed to have applied all changes that were acknowledged before the call.
  private static func isCurrent(_ cluster: SectorCluster) async -> Bool {
    (try? await withTimeout(Self.catchUpTimeout) { try await cluster.waitUntilCurrent() }) != nil
  }

  /// Returns the record with the new addresses; nil when the present record has them already.
  ///
  /// - Throws: `permissionDenied` when the credential does not, or no longer, belong to this process.
  func replacement(for record: InodeRecord, _ addresses: [NetworkAddress]) throws -> InodeRecord? {
    let file = try CredentialFile(bytes: record.credential)
    guard file.claims.domainPath.path == self.identity.path, file.claims.keyID == self.identity.keyID else {
      throw SectorError.permissionDenied
    }
    let former = file.addresses?.addresses
    if former?.addresses == addresses { return nil }
    // The time increases only while clocks are right. The serial must always increase.
    let (now, last) = (WallClock.milliseconds(), former?.serial ?? 0)
    guard last < UInt64.max else { throw SectorError.permissionDenied }
    let new = try CredentialAddresses(
      keyID: self.identity.keyID, addresses: addresses, serial: max(now, last + 1), issuedAtMilliseconds: now)
    return InodeRecord(
      fileID: record.fileID, version: record.version.next, content: record.content, attributes: record.attributes,
      links: record.links, credential: file.replacing(addresses: try new.signed(with: self.key)).bytes)
  }

  /// The credential file as a process with the current state has it; nil when the file does not exist.
  private func credential(in volume: RemoteVolume) async throws -> (Inodes.FileID, CredentialFile)? {
    let answer = try await volume.readCredential(at: self.identity.path)
    guard !answer.credential.isEmpty else { return nil }
    return (
      try FileID(answer.fileID), try CredentialFile(bytes: Array(answer.credential))
    )
  }
}

extension AddressPublisher {
  /// The addresses at which other processes should dial this one.
  ///
  /// - Parameters:
  ///   - listening: the addresses where the process listens; never empty.
  static func addressesToPublish(
    _ configuration: NodeConfiguration, _ storedState: StoredNodeState, listening: [NetworkAddress],
    detectedHost: String? = nil
  ) throws -> [NetworkAddress] {
    let pair = storedState.pairedAddresses.flatMap { $0.advertise == storedState.advertise ? $0 : nil }
    let described = try ListenAddress(parsing: pair?.listen ?? storedState.listen)
    var knownHost: String? = detectedHost
    if let advertise = configuration.advertise, let first = advertise.first {
      // If `advertise` only names the former address to listen on, it follows `listen`.
      guard configuration.listen != described, advertise.count == 1, try LocalAddress.names(first, socket: described)
      else { return advertise }
      if described.isWildcard || !first.isLoopback && LocalAddress.isOwnIPAddress(first.host) { knownHost = first.host }
    }
    return try listening.map { address in
      try LocalAddress.advertised(
        for: ListenAddress(host: configuration.listen.host, port: address.port), reachedAt: knownHost)
    }
  }
}
