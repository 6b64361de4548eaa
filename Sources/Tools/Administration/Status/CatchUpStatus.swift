// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Trees

/// The progress of a member that receives a snapshot.
package struct CatchUpStatus: Encodable, Sendable {
  let byDifferences: Bool
  let totalBytes: UInt64
  let presentBytes: UInt64
  let sentBytes: UInt64
  let lacksSpace: Bool
  let missingBytes: UInt64

  /// Nil if the member receives no snapshot.
  package init?(_ progress: Blocktree_V1_ClusterProgress) {
    guard progress.hasCatchUp else { return nil }
    let report = progress.catchUp
    (self.byDifferences, self.sentBytes) = (report.byDifferences, report.sentBytes)
    (self.totalBytes, self.presentBytes) = (report.totalBytes, min(report.presentBytes, report.totalBytes))
    (self.lacksSpace, self.missingBytes) = (report.lacksSpace, report.missingBytes)
  }

  /// A clause without its subject, the member.
  package var text: String {
    if self.lacksSpace {
      let amount = self.missingBytes > 0 ? ": its disk needs about \(Format.size(self.missingBytes))B more" : ""
      return "has too little room to catch up\(amount)"
    }
    let percent = min(Int(Double(self.presentBytes) * 100 / Double(max(self.totalBytes, 1))), 99)
    return "is catching up\(self.byDifferences ? " by differences" : ""): \(percent) % of "
      + "\(Format.size(self.totalBytes))B, \(Format.size(self.sentBytes))B sent"
  }
}
