// SPDX-License-Identifier: Apache-2.0

internal import Trust

/// The incarnation of each cluster that an ``OfflineCopy`` has files from.
struct OfflineIncarnations: Hashable, Sendable {
  struct Cluster: Hashable, Sendable {
    /// A file that the cluster stores, by which it can be found.
    var path: TreePath
    /// When the incarnation began, in milliseconds since 1970; 0 for the first one.
    var recoveryTime: UInt64 = 0
  }

  static let countMax: Int = 1_024
  private static let label: String = "blocktree/offline/incarnations"

  /// By generation.
  private(set) var clusters: [UInt64: Cluster] = [:]

  /// Reads the incarnations of a store, if it has any. Blocks.
  init(of store: OfflineStore) throws {
    guard let bytes = try store.read(.incarnations) else { return }
    var reader = try CanonicalReader(bytes, label: Self.label)
    for _ in 0..<(try reader.count(max: Self.countMax)) {
      let generation: UInt64 = try reader.integer()
      let path = try TreePath(parsing: reader.text(byteCountMax: TreePath.byteCountMax))
      self.clusters[generation] = Cluster(path: path, recoveryTime: try reader.integer())
    }
  }

  /// Does nothing if the cluster is known already.
  mutating func add(_ generation: UInt64, _ cluster: Cluster) {
    if self.clusters[generation] == nil, self.clusters.count < Self.countMax { self.clusters[generation] = cluster }
  }

  /// Blocks.
  func write(to store: OfflineStore) throws {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(count: self.clusters.count)
    for (generation, cluster) in self.clusters {
      writer.write(generation)
      writer.write(cluster.path.description)
      writer.write(cluster.recoveryTime)
    }
    try store.write(writer.bytes, as: .incarnations)
  }
}
