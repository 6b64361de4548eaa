// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import Sectors
internal import Trust

/// The directory of a gateway's credential, and the cluster that stores new files in it.
struct GatewayHome: Sendable {
  /// The position of the home in the tree, even if it has no cluster of its own; nil for the root directory.
  let homeBelowRoot: DelegatedHome?
  /// The cluster and its directory: the home, if it has its own cluster, otherwise that of the parent cluster.
  let cluster: FilesystemHome.Cluster

  var path: TreePath { self.homeBelowRoot?.path ?? .root }
  /// The directory of the parent cluster; nil for the root directory.
  var parentClusterDirectory: TreePath? { self.homeBelowRoot?.ancestors.last?.path }

  /// - Parameter generation: the generation that serves the home; nil when it has no cluster of its own.
  init(_ place: DelegatedHome?, servedBy generation: Generation?) {
    self.homeBelowRoot = place
    guard let place, let parent = place.ancestors.last else {
      self.cluster = .init(generation: .root, path: .root, fileID: .rootDirectory)
      return
    }
    self.cluster =
      generation.map { .init(generation: $0, path: place.path, fileID: place.directory) } ?? parent
  }
}

extension GatewayHome {
  /// Asks the parent cluster which generation serves the home. If it cannot be reached, uses the last answer.
  ///
  /// - Parameter known: the last answer; nil when there is none.
  /// - Throws: when neither answer is available.
  static func askParentCluster(
    _ place: DelegatedHome?, knownBefore known: Generation?, volumes: RemoteVolumes, verifier: ChainVerifier,
    processes: ProcessCache
  ) async throws(SectorError) -> GatewayHome {
    guard let place, let parent = place.ancestors.last else { return GatewayHome(nil, servedBy: nil) }
    let asked = ParentCluster(home: place, volumes: volumes, verifier: verifier)
    do throws(SectorError) {
      let generation = try await asked.homeRecord().attributes.part.servedByGeneration
      let home = GatewayHome(place, servedBy: generation)
      // The parent cluster stores the credential files in the home. So it knows the processes there, even if they
      // cannot be reached.
      if generation != nil { await processes.updateProcesses(in: place.path, asking: try await asked.volume()) }
      let number = home.cluster.generation.rawValue
      await processes.updateStoredState { $0.generation = number }
      return home
    } catch {
      guard let known else { throw error }
      return GatewayHome(place, servedBy: known == parent.generation ? nil : known)
    }
  }
}
