// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import Support

/// Keeps a gateway's data about other clusters up to date: the permissions of the directories above, the processes, and
/// the cluster that serves its home. When that cluster changes, the node restarts.
struct GatewayClusterWatch: Sendable {
  let components: Node.GatewayComponents
  let end: StopOrRestartRequest
  let jobs: JobMonitor
  let logger: Logger

  private static let interval: Duration = .seconds(1)
  /// The cluster of the home is checked once in this many rounds.
  private static let roundsPerHomeCheck = 2
  /// The known processes are looked up again once in this many rounds.
  private static let roundsPerProcessUpdate = 10
  /// The ancestors' records are written to the disk once in this many rounds, if they have changed.
  private static let roundsPerParentCacheWrite = 5

  func run() async {
    var written: PersistedAncestors?
    await Worker("watching other clusters", every: Self.interval, startsAtOnce: true).run {
      await self.runRound($0.number, &written)
    }
  }

  private func runRound(_ round: Int, _ written: inout PersistedAncestors?) async {
    let (parts, home) = (self.components, self.components.home)
    await parts.filesystem.core.refreshAncestorsIfUsed()
    if round % Self.roundsPerProcessUpdate == 0 {
      await parts.processes.updateProcesses(in: home.cluster.path, asking: parts.cluster.volume)
      if let parent = parts.parent { await parts.processes.updateProcesses(above: parent, except: home.cluster.path) }
      // Refresh the records even without calls, so that the copies on the disk stay up to date.
      await self.jobs.attempt("reading the directories above") {
        if parts.parent != nil { try await parts.filesystem.core.refreshAncestors() }
      }
    }
    if round % Self.roundsPerHomeCheck == 0 {
      await self.jobs.attempt("finding the cluster of its directory") { try await self.restartIfClusterChanged() }
    }
    if round % Self.roundsPerParentCacheWrite == 0 { await parts.copies?.write(parts.filesystem, after: &written) }
  }

  private func restartIfClusterChanged() async throws {
    guard let parent = self.components.parent, let place = self.components.home.homeBelowRoot else { return }
    let record: InodeRecord = try await parent.homeRecord()
    let present = GatewayHome(place, servedBy: record.attributes.part.servedByGeneration)
    guard present.cluster != self.components.home.cluster else { return }
    self.logger.notice(
      "another cluster serves the directory now: restarting",
      metadata: ["directory": "\(place.path)", "generation": "\(present.cluster.generation)"])
    self.end.request(.homeClusterChanged)
  }
}
