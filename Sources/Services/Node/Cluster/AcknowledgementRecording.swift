// SPDX-License-Identifier: Apache-2.0

internal import Replication

/// Records how far each member's log has come, while this node leads, so that members can notice a rolled-back disk.
struct AcknowledgementRecording: PeriodicService {
  let replica: ReplicaDriver

  static let interval: Duration = .seconds(1)

  func runRound(_ round: Int) async { self.replica.recordAcknowledgedPositions() }
}
