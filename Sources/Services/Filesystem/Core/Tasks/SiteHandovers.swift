// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
private import Support
internal import Trust

/// The folders at storage-only sites that are marked for a handover. Those sites cannot read directories, so the leader
/// above them runs the task.
final class SiteHandovers: Sendable {
  /// The marks that gateways and other members set are found only by asking the sites.
  static let surveyInterval: Duration = .seconds(60)

  private let marked: Mutex<Set<FileID>> = Mutex([])

  var folders: Set<FileID> { self.marked.withLock { $0 } }

  func remove(_ folder: FileID) { self.marked.withLock { _ = $0.remove(folder) } }

  func note(_ commit: Commit, in core: Filesystem) {
    for record in commit.records where record.attributes.part.share?.isHandingOver == true {
      self.add(record.fileID, in: core)
    }
  }

  /// A site that does not answer waits for the next call.
  func survey(_ core: Filesystem, as leader: SectorCluster) async throws {
    let children: [ChildCluster] = try await ChildCluster.all(below: leader)
    let able: [ChildCluster] = children.filter { child in
      leader.credentials.processes(in: child.path).contains {
        $0.process.hosts(.sector) && $0.process.hosts(.filesystem)
      }
    }
    guard able.count < children.count else { return }
    let skipped: Set<Generation> = Set(able.map(\.generation) + core.home.ancestors.map(\.generation))
    let survey: ClusterSurvey<[FileID]> = try await ClusterSurvey(core, skipping: skipped) {
      volume throws(SectorError) in
      let found: ShareIndex.Found = try await volume.shares(of: nil, onlyHandovers: true, for: core.identity)
      return (found.folders, found.children)
    }
    for folder in survey.answers.joined() { self.add(folder, in: core) }
  }

  private func add(_ folder: FileID, in core: Filesystem) {
    guard core.role.isLeading, folder.generation != core.sectors.generation,
      !core.home.ancestors.contains(where: { $0.generation == folder.generation })
    else { return }
    self.marked.withLock { if $0.count < ShareIndex.countMax { $0.insert(folder) } }
  }
}
