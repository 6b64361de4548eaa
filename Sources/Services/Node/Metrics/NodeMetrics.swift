// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Filesystem
internal import FoundationEssentials
internal import Raft
internal import SectorStore
internal import Sectors
internal import Telemetry
internal import Traces
internal import Transport
internal import Trust

/// The metrics of a node: counters since its start, and the present state.
///
/// Labels contain paths of processes and member ids. They never contain names, principals or contents of the tree,
/// addresses or keys.
struct NodeMetrics: Sendable {
  typealias Label = MetricFamily.Label
  typealias Sample = MetricFamily.Sample

  /// The counters that are updated during operation.
  let registry: MetricsRegistry
  let start: StartTime
  /// The credential of this process.
  let credential: VerifiedCredential
  let connections: ServedConnections
  /// Nil in a gateway, and while the process waits to become a member.
  let cluster: SectorCluster?
  /// Nil in a process without the filesystem service.
  let filesystem: FilesystemParts?
  /// Nil in a process without a store.
  let scrub: ScrubKeeper?
  /// Nil in a process without a store.
  let transfers: SnapshotTransfers?
  /// Nil when tracing is off.
  let traces: TraceRecorder?

  /// The start time of the node.
  struct StartTime: Sendable {
    let instant = ContinuousClock.now
    let date = WallClock.date()
  }

  static func makeRegistry() -> MetricsRegistry {
    let descriptions = [
      CallMetrics.descriptions, ExposedCallMetrics.descriptions, ServiceCallMetrics.descriptions,
      LeaderChangeCounter.descriptions,
    ]
    return MetricsRegistry(descriptions.reduce([:]) { $0.merging($1) { first, _ in first } })
  }

  /// Returns all metrics as text. May block, because it reads the free space of the disk. Works even if the store has
  /// failed.
  func metricsText() -> [UInt8] {
    var families = self.nodeFamilies() + self.connectionFamilies()
    if let cluster {
      families += self.storeFamilies(cluster) + self.clusterFamilies(cluster)
    }
    families += self.sentContentFamilies()
    if let filesystem {
      families += self.directoryFamilies(filesystem) + OverloadSample(filesystem.core.overload).families
    }
    if let scrub { families += self.scrubFamilies(scrub) }
    if let transfers { families += self.snapshotFamilies(transfers.totals) }
    if let traces { families += traces.families }
    return PrometheusText(families + self.registry.families()).bytes
  }

  private func nodeFamilies() -> [MetricFamily] {
    let (seconds, attoseconds) = (ContinuousClock.now - self.start.instant).components
    #if DEBUG
      let build = "debug"
    #else
      let build = "release"
    #endif
    let process = self.credential.domainPath
    return [
      MetricFamily(
        "blocktree_build_info", .gauge, help: "Always 1; the labels describe the build.",
        [
          Sample(
            [Label("build", build), Label("schema", "blocktree.v1"), Label("version", Release.name)], .integer(1))
        ]),
      MetricFamily(
        "blocktree_node_info", .gauge, help: "Always 1; the labels identify this node.",
        [
          Sample(
            [Label("domain", "\(process.domain)"), Label("process", "\(process.path)")], .integer(1))
        ]),
      MetricFamily(
        "blocktree_certificate_end_time_seconds", .gauge,
        help: "When the first certificate of this node expires, in seconds since 1970.",
        .number(self.credential.notAfter.timeIntervalSince1970)),
      MetricFamily(
        "blocktree_certificate_renew_time_seconds", .gauge,
        help: "When renewal is due, in seconds since 1970: a month before expiry, or after two thirds of a shorter "
          + "lifetime.",
        .number(Profile.warningTime(of: self.credential.validity).timeIntervalSince1970)),
      MetricFamily(
        "blocktree_clock_time_seconds", .gauge, help: "The time of this machine's clock, in seconds since 1970.",
        .number(WallClock.date().timeIntervalSince1970)),
      MetricFamily(
        "process_start_time_seconds", .gauge, help: "When the node started, in seconds since 1970.",
        .number(self.start.date.timeIntervalSince1970)),
      MetricFamily(
        "blocktree_uptime_seconds", .gauge, help: "Time since the node started.",
        .number(Double(seconds) + Double(attoseconds) / 1e18)),
      MetricFamily(
        "blocktree_is_member", .gauge,
        help: "1 if this node has a store; 0 in a gateway, and while the node waits to become a member of its "
          + "cluster.",
        .init(self.cluster != nil)),
    ]
  }

  private func connectionFamilies() -> [MetricFamily] {
    let handshakes = self.connections.counts.handshakes
    let identities = self.connections.identities
    let anonymous = identities.count { $0.caller.credential == nil }
    return [
      MetricFamily(
        "blocktree_connections", .gauge, help: "Open connections from callers.",
        [
          Sample([Label("caller", "anonymous")], .integer(UInt64(anonymous))),
          Sample([Label("caller", "principal")], .integer(UInt64(identities.count - anonymous))),
        ]),
      MetricFamily(
        "blocktree_handshakes", .gauge, help: "TLS handshakes in progress.", .integer(UInt64(handshakes))),
    ]
  }

  // MARK: Contents

  /// The amount of file content that the services have sent, sealed or not.
  private func sentContentFamilies() -> [MetricFamily] {
    var families: [MetricFamily] = []
    if let cluster {
      families.append(
        MetricFamily(
          "blocktree_sealed_bytes_sent_total", .counter,
          help: "Bytes of sealed sectors and tree nodes that the sector service has sent.",
          .integer(cluster.sealedByteCountSent)))
    }
    if let filesystem {
      families.append(
        MetricFamily(
          "blocktree_plain_bytes_sent_total", .counter,
          help: "Bytes of files that the filesystem service has sent.",
          .integer(filesystem.contentByteCountSent)))
    }
    return families
  }

  private func directoryFamilies(_ filesystem: FilesystemParts) -> [MetricFamily] {
    [
      MetricFamily(
        "blocktree_directory_sectors_read_total", .counter,
        help: "Sectors of directories that the filesystem service has read because they were not cached.",
        .integer(filesystem.core.directorySectorCountRead)),
      MetricFamily(
        "blocktree_trash_searches_total", .counter,
        help: "Searches of the trash for items that can make room for a write.",
        .integer(filesystem.trashKeeper.searchCount)),
    ]
  }

  // MARK: Verifying

  private func scrubFamilies(_ scrub: ScrubKeeper) -> [MetricFamily] {
    let (status, healed) = (scrub.scrubStatus, scrub.healed)
    func gauge(_ name: String, _ help: String, _ value: UInt64) -> MetricFamily {
      MetricFamily("blocktree_scrub_\(name)", .gauge, help: help, .integer(value))
    }
    let last = status.lastCompleted
    return [
      gauge("running", "1 while a pass over the store is running.", status.running == nil ? 0 : 1),
      gauge("verified_bytes", "Bytes that the running pass has verified.", status.running?.verifiedByteCount ?? 0),
      gauge(
        "last_end_time_seconds", "When the last pass ended, in seconds since 1970; 0 before the first.",
        UInt64(clamping: last?.end ?? 0)),
      gauge("last_verified_bytes", "Bytes that the last pass has verified.", last?.verifiedByteCount ?? 0),
      gauge("last_found", "Damaged places that the last pass has found.", last?.foundCount ?? 0),
      gauge(
        "damaged", "Damaged places that are not repaired yet.",
        UInt64(status.damages.count) + status.omittedCount),
      MetricFamily(
        "blocktree_scrub_healed_total", .counter,
        help: "Places that were repaired since the node started or got a new store.",
        .integer(healed.healed)),
    ]
  }

  // MARK: The store

  private func storeFamilies(_ cluster: SectorCluster) -> [MetricFamily] {
    let (disk, store) = (cluster.status(), cluster.store.status())
    func gauge(_ name: String, _ help: String, _ value: UInt64) -> MetricFamily {
      MetricFamily("blocktree_store_\(name)", .gauge, help: help, .integer(value))
    }
    return [
      gauge("up", "0 when the store has failed and refuses everything.", store.failure == nil ? 1 : 0),
      gauge("applied_index", "The last log entry that was applied.", disk.appliedIndex),
      gauge("checkpoint_index", "The last log entry that the checkpoint has.", store.checkpointIndex.rawValue),
      gauge(
        "checkpoint_failing", "1 when the last checkpoint could not be written.", store.checkpointError == nil ? 0 : 1),
      gauge("log_bytes", "Bytes of the log on the disk.", disk.logBytes),
      gauge("used_bytes", "Bytes of sectors and tree nodes in use.", disk.usedBytes),
      gauge("allocated_bytes", "Bytes of data files on the disk.", disk.allocatedBytes),
      gauge("free_bytes", "Bytes by which data files can still grow.", disk.bytesAvailableForData),
      gauge("inodes", "Inodes with a record.", disk.inodes),
      gauge("sessions", "Sessions that are remembered.", UInt64(store.sessionCount)),
      gauge("queue_entries", "Changes that wait for the writer.", UInt64(store.queuedCount)),
      gauge("queue_bytes", "Bytes of the changes that wait for the writer.", UInt64(store.queuedBytes)),
    ]
  }

  // MARK: The cluster

  private func clusterFamilies(_ cluster: SectorCluster) -> [MetricFamily] {
    let status = ClusterStatus(of: cluster)
    let replica = status.replica
    func gauge(_ name: String, _ help: String, _ value: MetricFamily.Value) -> MetricFamily {
      MetricFamily("blocktree_cluster_\(name)", .gauge, help: help, value)
    }
    let role = Self.name(replica.leadership.role)
    let leases = cluster.leases.counts
    return [
      MetricFamily(
        "blocktree_cluster_role", .gauge, help: "1 for the role of this node.",
        Self.roles.map { Sample([Label("role", $0)], .init($0 == role)) }),
      gauge("is_leader", "1 while this node leads.", .init(replica.leadership.role == .leader)),
      gauge("has_leader", "1 while this node knows who leads.", .init(replica.leadership.leader != nil)),
      gauge("term", "The term of the consensus.", .integer(replica.leadership.term.rawValue)),
      gauge("last_index", "The last entry of the log, committed or not.", .integer(replica.last.index.rawValue)),
      gauge("commit_index", "The last entry that is known to be committed.", .integer(replica.commit.rawValue)),
      gauge("applied_index", "The last entry that was applied.", .integer(status.appliedIndex)),
      gauge(
        "persisted_index",
        "The last log entry that is on this node's disk.", .integer(replica.persisted.rawValue)),
      gauge("is_writable", "0 when this node's disk accepts no writes.", .init(replica.isWritable)),
      gauge(
        "membership_pending",
        "1 while a change of the membership is in progress.", .init(replica.membershipIsPending)),
      gauge(
        "lease_holders", "Clients that hold leases; 0 unless this node leads.", .integer(UInt64(leases.holders))),
      gauge("leases", "Leases of directories; 0 unless this node leads.", .integer(UInt64(leases.leases))),
      self.members(status),
    ] + self.memberProgress(status)
  }

  private func snapshotFamilies(_ totals: SnapshotTransfers.Totals) -> [MetricFamily] {
    [
      MetricFamily(
        "blocktree_snapshot_sent_bytes_total", .counter,
        help: "Bytes of snapshots for other members, including the digests that they sent.", .integer(totals.byteCount)),
      MetricFamily(
        "blocktree_snapshots_sent_total", .counter, help: "Snapshots that other members have received completely.",
        [
          Sample([Label("kind", "differences")], .integer(totals.installedCount)),
          Sample([Label("kind", "whole")], .integer(0)),
        ]),
    ]
  }

  private func members(_ status: ClusterStatus) -> MetricFamily {
    let learners = status.members.count { $0.vote == .learner }
    return MetricFamily(
      "blocktree_cluster_members", .gauge, help: "Members as this node knows them, by whether they vote.",
      [
        Sample([Label("kind", "voter")], .integer(UInt64(status.members.count - learners))),
        Sample([Label("kind", "learner")], .integer(UInt64(learners))),
      ])
  }

  /// The progress of all members. Only the leader knows it, so followers do not report these metrics.
  private func memberProgress(_ status: ClusterStatus) -> [MetricFamily] {
    var (lag, silence, match): ([Sample], [Sample], [Sample]) = ([], [], [])
    for member in status.members {
      guard let progress = member.progress else { continue }
      let labels = [
        Label("member", "\(member.id.rawValue)"), Label("process", member.process.map { "\($0)" } ?? ""),
      ]
      let (seconds, attoseconds) = progress.silence.components
      lag.append(Sample(labels, .integer(progress.lag)))
      match.append(Sample(labels, .integer(progress.match.rawValue)))
      silence.append(Sample(labels, .number(Double(seconds) + Double(attoseconds) / 1e18)))
    }
    return [
      MetricFamily(
        "blocktree_cluster_member_lag_entries", .gauge,
        help: "Log entries that a member has not confirmed to be durable; only reported by the leader.", lag),
      MetricFamily(
        "blocktree_cluster_member_match_index", .gauge,
        help: "The last log entry that a member has confirmed to be durable; only reported by the leader.", match),
      MetricFamily(
        "blocktree_cluster_member_silence_seconds", .gauge,
        help: "Time since the leader last heard from a member; only reported by the leader.", silence),
    ]
  }

  private static let roles = [Role.follower, .preCandidate, .candidate, .leader].map(name)

  private static func name(_ role: Role) -> String {
    switch role {
    case .follower: "follower"
    case .preCandidate: "pre_candidate"
    case .candidate: "candidate"
    case .leader: "leader"
    }
  }
}
