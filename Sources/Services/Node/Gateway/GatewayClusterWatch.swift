// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import Inodes
internal import Logging
internal import Sectors
internal import Trust

/// Keeps a gateway's data about other clusters up to date: the permissions of the directories above, the processes, and
/// the cluster that serves its home. When that cluster changes, the node restarts.
struct GatewayClusterWatch: PeriodicService {
  let components: Node.GatewayComponents
  let end: StopOrRestartRequest
  let logger: Logger
  var written: PersistedAncestors?

  static let interval: Duration = .seconds(1)
  static let startsAtOnce: Bool = true
  /// The cluster of the home is checked once in this many rounds.
  private static let roundsPerHomeCheck = 2
  /// The known processes are looked up again once in this many rounds.
  private static let roundsPerProcessUpdate = 10
  /// The ancestors' records are written to the disk once in this many rounds, if they have changed.
  private static let roundsPerParentCacheWrite = 5

  mutating func runRound(_ round: Int) async {
    let (parts, home) = (self.components, self.components.home)
    await parts.filesystem.core.refreshAncestorsIfUsed()
    if round % Self.roundsPerProcessUpdate == 0 {
      await parts.processes.updateProcesses(in: home.cluster.path, asking: parts.cluster.volume)
      if let parent = parts.parent { await parts.processes.updateProcesses(above: parent, except: home.cluster.path) }
      // Refresh the records even without calls, so that the copies on the disk stay up to date.
      if parts.parent != nil { try? await parts.filesystem.core.refreshAncestors() }
    }
    if round % Self.roundsPerHomeCheck == 0 { await self.restartIfClusterChanged() }
    if round % Self.roundsPerParentCacheWrite == 0 { await parts.copies?.write(parts.filesystem, after: &self.written) }
  }

  private func restartIfClusterChanged() async {
    guard let parent = self.components.parent, let place = self.components.home.homeBelowRoot,
      let record = try? await parent.homeRecord()
    else { return }
    let present = GatewayHome(place, servedBy: record.attributes.part.servedByGeneration)
    guard present.cluster != self.components.home.cluster else { return }
    self.logger.notice(
      "another cluster serves the directory now: restarting",
      metadata: ["directory": "\(place.path)", "generation": "\(present.cluster.generation)"])
    self.end.request(.homeClusterChanged)
  }
}
