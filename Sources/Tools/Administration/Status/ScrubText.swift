// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
package import BlocktreeSchema

/// Texts about scrubs: their progress, their results, and the damage that they find.
package enum ScrubText {
  package static func found(_ found: UInt64, healed: UInt64) -> String {
    switch (found, healed) {
    case (0, _): "nothing damaged"
    case (_, found): "\(found) damaged, all healed"
    default: "\(found) damaged, \(healed) healed"
    }
  }

  /// Describes one damaged piece of data.
  package static func line(_ damage: Blocktree_V1_ClusterDamage) -> String {
    let place =
      switch damage.part {
      case "sector": "sector \(damage.index) of \(damage.file)"
      case "tree node": "tree node \(damage.index) of level \(damage.level) of \(damage.file)"
      case "block map": "the places of blocks from \(damage.index) of level \(damage.level) of \(damage.file)"
      case "record": "the record of \(damage.file)"
      default: damage.part
      }
    let cause =
      switch damage.cause {
      case .lost: "no node has it"
      case .unreachable: "not all of the other nodes could be asked"
      case .waits: "the repair is waiting, and will be tried again"
      case .failed: "the repair could not be written to the disk"
      case .needsNewStore: "the node needs a new store"
      case .unspecified, .UNRECOGNIZED: "not healed"
      }
    return "\(place): \(cause)" + (damage.detail.isEmpty ? "" : " (\(damage.detail))")
  }

  /// The text for a table column: the progress of the running pass in percent; otherwise, when the last pass ended.
  package static func progressOrEndTime(_ scrub: Blocktree_V1_ClusterScrub) -> String {
    if scrub.hasRunning {
      let part = Double(scrub.running.verifiedBytes) / Double(max(1, scrub.running.expectedBytes))
      return "\(Int(min(part, 1) * 100)) %"
    }
    return scrub.hasLast ? Format.time(Timestamp(clampingSeconds: Double(scrub.last.endTime))) : "never"
  }

  /// The result of a process's last pass.
  package static func summary(_ last: Blocktree_V1_ClusterScrubPass) -> String {
    let seconds = min(max(0, last.endTime.subtractingReportingOverflow(last.startTime).partialValue), 1 << 32)
    return "verified \(Format.size(last.verifiedBytes))B in \(Format.duration(.seconds(seconds))), "
      + Self.found(last.found, healed: last.healed)
  }
}
