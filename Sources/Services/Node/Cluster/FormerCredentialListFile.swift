// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Logging
internal import Raft
internal import Replication
internal import Sectors
internal import ServiceLifecycle
internal import Support
internal import Trust

/// The credentials that the cluster has removed or replaced, in a file next to the store. A store that is restored from
/// an earlier backup must not accept them again.
struct FormerCredentialListFile: Sendable {
  let path: String

  /// Returns an empty list when the file does not exist.
  func read() throws(NodeError) -> FormerCredentials {
    let bytes: [UInt8]
    do throws(NodeError) { bytes = try OwnerOnlyFiles.read(self.path, limit: FormerCredentials.byteCountMax) } catch {
      guard case .missing = error else { throw error }
      return FormerCredentials()
    }
    do { return try FormerCredentials(bytes: bytes) } catch {
      throw .malformed(self.path, why: "it is not a list of removed credentials")
    }
  }

  /// Durable when it returns.
  func write(_ credentials: FormerCredentials) throws(NodeError) {
    try OwnerOnlyFiles.write(credentials.fileBytes, to: self.path)
  }
}

/// Keeps the file of former credentials up to date with the cluster. Entries that the cluster does not have stay in the
/// file: the store may have been replaced by an older one, or the cluster may have dropped them to make room. Only
/// those that a restore has readmitted leave it, or else a recovery at this node would lock them out again.
struct FormerCredentialKeeper: ServiceLifecycle.Service {
  let cluster: SectorCluster
  let file: FormerCredentialListFile
  let jobs: JobMonitor
  let logger: Logger
  /// Gets the cluster's statements, so that this node's own calls to other clusters obey them, too.
  var trust: KnownTrust?

  private static let readRetryInterval = Duration.seconds(1)

  /// The shutdown cancels only the waits, so that the file gets the last removals.
  func run() async throws {
    guard let read = await cancelWhenGracefulShutdown({ await self.readFile() }) else { return }
    await self.restoreFormerCredentials(read)
    var known: FormerCredentials = await cancelWhenGracefulShutdown { await self.followCluster(from: read) }
    _ = await self.writeIfChanged(&known, after: nil)
  }

  /// Updates the file until the task is cancelled, and returns its content.
  private func followCluster(from read: FormerCredentials) async -> FormerCredentials {
    var known: FormerCredentials = read
    var revision: UInt64?
    await Worker("keeping the list of removed credentials", every: .seconds(8), startsAtOnce: true).run { round in
      await self.jobs.attempt("recording removed credentials") {
        guard self.mustBeginRecordingRemovals else { return }
        // A new leader waits here until it has committed its first entry, which may never happen.
        try await self.cluster.credentialRemovals.beginRecordingCredentialRemovals()
      }
      let seen: UInt64 = self.cluster.credentials.revision
      revision = await self.writeIfChanged(&known, after: revision)
      if let warrant = self.cluster.incarnation.warrant { self.trust?.learn(warrant) }
      self.trust?.learn(self.cluster.statements.published)
      round.wakesEarly = { [written = revision] in
        self.cluster.credentials.formerCredentialsRevision != written || self.mustBeginRecordingRemovals
          || (self.cluster.incarnation.warrant != nil && self.cluster.credentials.revision != seen)
      }
    }
    return known
  }

  /// Reads the file, and retries if the system reports an error. Begins a new list only if the content is damaged, as
  /// the file may have entries that the cluster does not have. Returns nil when the process must end before.
  private func readFile() async -> FormerCredentials? {
    let file = self.file
    var known: FormerCredentials?
    let worker: Worker = Worker(
      "reading the list of removed credentials", every: Self.readRetryInterval, startsAtOnce: true)
    await worker.run(reportingTo: self.jobs) { round in
      do { known = try await LocalFile.onThread { try file.read() } } catch {
        guard case NodeError.malformed = error else { throw error }
        self.logger.warning("writing the list of removed credentials again", metadata: ["error": "\(error)"])
        known = FormerCredentials()
      }
      round.isLast = true
    }
    return known
  }

  private var mustBeginRecordingRemovals: Bool {
    self.cluster.isLeading && !self.cluster.credentialRemovals.recordsCredentialRemovals
  }

  /// Adds the file's entries to the cluster, because an old copy of the store lacks the latest removals. With other
  /// members this is not needed: the log has them.
  private func restoreFormerCredentials(_ known: FormerCredentials) async {
    guard self.cluster.replica.status.membership.members == [self.cluster.replica.member] else { return }
    do {
      let count = try await self.cluster.credentialRemovals.remember(known)
      if count > 0 {
        self.logger.warning(
          "the store does not have the latest removals of credentials; they stay in force",
          metadata: ["count": "\(count)"])
      }
    } catch {
      self.logger.warning(
        "removed credentials could not be written to the store", metadata: ["error": "\(error)"])
    }
  }

  /// Empty for a sole member, whose store may be an old copy.
  private func readmitted(in known: FormerCredentials) -> [TreePath] {
    guard let warrant = self.cluster.incarnation.warrant,
      self.cluster.replica.status.membership.members != [self.cluster.replica.member]
    else { return [] }
    return known.readmitted(at: warrant.issuedAtMilliseconds) {
      self.cluster.credentials.entry($0)?.credential.claims.serial
    }
  }

  /// Writes new entries, and drops readmitted ones. If that fails, for example on a full disk, the next call retries.
  ///
  /// - Returns: the revision that was written; nil after a failure.
  private func writeIfChanged(_ known: inout FormerCredentials, after revision: UInt64?) async -> UInt64? {
    let readmitted: [TreePath] = self.readmitted(in: known)
    guard self.cluster.credentials.formerCredentialsRevision != revision || !readmitted.isEmpty else { return revision }
    let (present, new) = self.cluster.credentials.formerCredentials
    var all = known
    for path in readmitted { all.forget(path) }
    all.merge(present)
    let time = WallClock.nanoseconds() / 1_000_000_000
    _ = all.evictToMakeRoom(for: 1, at: time, limit: FormerCredentials.listCountMax)
    let (file, content) = (self.file, all)
    let isWritten: Bool = await self.jobs.attempt("writing the list of removed credentials") {
      if content != known { try await LocalFile.onThread { try file.write(content) } }
      known = content
    }
    return isWritten ? new : nil
  }
}
