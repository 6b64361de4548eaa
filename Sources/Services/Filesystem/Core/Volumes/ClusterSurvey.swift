// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// The answers of all clusters that store files at or below the home to one question. Each cluster names its children.
/// The parent cluster is asked, too, because it stores the files from before the delegation.
struct ClusterSurvey<Answer: Sendable>: Sendable {
  typealias Question = @Sendable (any Volume) async throws(SectorError) -> (Answer, children: [ChildCluster])

  private struct Cluster: Sendable {
    let generation: Generation
    let path: TreePath
    /// The clusters that were asked to find this one.
    var way: [Generation] = []
  }

  private static var clusterCountMax: Int { 4_096 }
  private static var concurrentCallsMax: Int { 64 }

  private(set) var answers: [Answer] = []
  /// The directories whose clusters have not answered.
  private(set) var silent: [Generation: TreePath] = [:]
  /// The clusters that have answered, and so have all below them.
  private(set) var settled: Set<Generation> = []

  /// - Parameter skipped: clusters to leave out, with all below them.
  /// - Throws: only the errors of this process's own cluster.
  init(_ core: Filesystem, skipping skipped: Set<Generation> = [], _ ask: @escaping Question)
    async throws(FilesystemError)
  {
    let own: Cluster = Cluster(generation: core.sectors.generation, path: core.home.path)
    var (seen, unsettled): (Set<Generation>, Set<Generation>) = (skipped.union([own.generation]), [own.generation])
    var answered: [(Cluster, (Answer, children: [ChildCluster])?)] = [(own, try await Self.answer(ask, own, core))]
    var waiting: [Cluster] = ([core.home.fileID.generation] + core.generationsInsideHome)
      .filter { seen.insert($0).inserted }.map { Cluster(generation: $0, path: core.home.path) }
    while !answered.isEmpty {
      for (cluster, reply) in answered {
        guard let (answer, children) = reply, seen.count <= Self.clusterCountMax else {
          self.silent[cluster.generation] = cluster.path
          unsettled.formUnion(cluster.way + [cluster.generation])
          continue
        }
        self.answers.append(answer)
        for child in children where cluster.path.isAncestor(of: child.path) && seen.insert(child.generation).inserted {
          core.volumes.note(child.generation, serving: child.path, child.directory)
          waiting.append(
            Cluster(generation: child.generation, path: child.path, way: cluster.way + [cluster.generation]))
        }
      }
      let batch: [Cluster] = waiting.suffix(Self.concurrentCallsMax)
      waiting.removeLast(batch.count)
      answered = await withTaskGroup(of: (Cluster, (Answer, children: [ChildCluster])?).self) { group in
        for cluster in batch { group.addTask { (cluster, try? await Self.answer(ask, cluster, core)) } }
        return await group.reduce(into: []) { $0.append($1) }
      }
    }
    self.settled = seen.subtracting(unsettled)
  }

  private static func answer(_ ask: Question, _ cluster: Cluster, _ core: Filesystem) async throws(FilesystemError)
    -> (Answer, children: [ChildCluster])
  {
    let volume: any Volume = try await core.volumes.volume(of: cluster.generation)
    do { return try await ask(volume) } catch { throw volume.failure(error) }
  }
}

extension Filesystem {
  /// The clusters above whose directories are younger than the home. They may have stored files in it.
  fileprivate var generationsInsideHome: [Generation] {
    Array(self.home.ancestors.map(\.generation).drop { $0 != self.home.fileID.generation })
  }
}
