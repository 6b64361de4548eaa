// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// The clusters that are compared in one run. Only one works at a time. The others are paused and use no processor
/// time.
struct AlternatingClusters: Sendable {
  let systems: [ClusterSystem]
  let memberCount: Int
  /// The directory with `etcd`, `etcdload` and `blocktreeload`.
  let etcdDirectory: String
  let setup: BenchSetup
  /// Must not exist. Removed at the end.
  let directory: String

  private var clusters: [ClusterSystem: any MeasuredCluster] = [:]
  private var lastDirectoryNumber = 0
  /// Clusters that could not be started.
  private var failedToStart: Set<ClusterSystem> = []

  init(
    of peers: [ClusterSystem], memberCount: Int, etcd: String, setup: BenchSetup, directory: String
  ) {
    self.systems = peers
    self.memberCount = memberCount
    self.etcdDirectory = etcd
    self.setup = setup
    self.directory = directory
  }

  var goLoadPath: String { "\(self.etcdDirectory)/blocktreeload" }

  /// Runs `body` with one cluster. A failure is added to `record`, and the next call gets a new cluster. Does nothing
  /// if this system is not measured, or if its cluster could not be started before.
  ///
  /// - Parameter name: describes the measurement in error messages.
  mutating func runExclusively(
    _ system: ClusterSystem, _ name: String, _ record: inout RunResults,
    _ body: (any MeasuredCluster, inout RunResults) async throws -> Void
  ) async throws {
    guard self.systems.contains(system), !self.failedToStart.contains(system) else { return }
    let isWell = try await record.attempt("run \(record.figures.currentRound), \(system), \(name)") { record in
      let cluster = try await self.startOrResume(system)
      do {
        try await body(cluster, &record)
      } catch {
        try Task.checkCancellation()
        throw BenchFailure("\(error)\(ExternalProgram.tail(of: cluster.log))")
      }
      if self.systems.count > 1 { cluster.members.signal(SIGSTOP) }
    }
    if !isWell { self.clusters[system] = nil }
  }

  private mutating func startOrResume(_ system: ClusterSystem) async throws -> any MeasuredCluster {
    if let cluster = self.clusters[system] {
      guard self.systems.count > 1 else { return cluster }
      cluster.members.signal(SIGCONT)
      // The members may elect a new leader, because they have not heard from the old one during the pause.
      try await Task.sleep(for: .seconds(1))
      return cluster
    }
    self.lastDirectoryNumber += 1
    let directory = "\(self.directory)/\(system)-\(self.lastDirectoryNumber)"
    // Count the cluster as failed until it has started.
    self.failedToStart.insert(system)
    let cluster: any MeasuredCluster =
      switch system {
      case .etcd: try await EtcdCluster(self.memberCount, programs: self.etcdDirectory, directory: directory)
      case .blocktree:
        try BlocktreeCluster(self.memberCount, setup: self.setup, directory: directory, goLoad: self.goLoadPath)
      }
    do {
      try await cluster.start()
    } catch {
      try Task.checkCancellation()
      throw BenchFailure("\(error)\(ExternalProgram.tail(of: cluster.log))")
    }
    self.failedToStart.remove(system)
    self.clusters[system] = cluster
    return cluster
  }

  /// Shuts all clusters down normally.
  mutating func end(_ record: inout RunResults) async throws {
    for (peer, cluster) in self.clusters.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
      cluster.members.signal(SIGCONT)
      try await record.attempt("run \(record.figures.currentRound), \(peer), end", log: cluster.log) { _ in
        try await cluster.stop()
      }
    }
    self.clusters = [:]
    try? FileManager.default.removeItem(atPath: self.directory)
  }
}
