// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import Raft
package import SectorStore
internal import Trust

/// Identifies a snapshot, its sender and its receiver.
package struct SnapshotHeader: Hashable, Sendable {
  package var generation: UInt64
  package var sender: MemberID
  package var receiver: MemberID
  /// The size of a sector in bytes.
  package var sectorSize: Int
  /// The index of the last log entry in the snapshot.
  package var index: StoreLogIndex
  /// The term of the last log entry in the snapshot.
  package var term: UInt64
  /// The number of the sender's incarnation of the cluster; see ``IncarnationGuard``.
  package var incarnation: UInt64
  /// The warrant of the sender's incarnation; empty for the first incarnation.
  package var warrant: [UInt8]

  package init(
    generation: UInt64, sender: MemberID, receiver: MemberID, sectorSize: Int, index: StoreLogIndex, term: UInt64,
    incarnation: ClusterIncarnation = .first
  ) {
    self.generation = generation
    self.sender = sender
    self.receiver = receiver
    self.sectorSize = sectorSize
    self.index = index
    self.term = term
    self.incarnation = incarnation.number.rawValue
    self.warrant = incarnation.warrant?.bytes ?? []
  }
}

extension SnapshotHeader {
  /// Throws `invalid` with the name of a malformed field.
  package init(_ header: Blocktree_V1_InstallHeader) throws(MemberError) {
    guard header.sender != 0 else { throw .invalid(field: "sender") }
    guard header.receiver != 0 else { throw .invalid(field: "receiver") }
    guard header.index <= 1 << 60 else { throw .invalid(field: "index") }
    guard header.term <= 1 << 60 else { throw .invalid(field: "term") }
    self.init(
      generation: header.generation, sender: MemberID(header.sender), receiver: MemberID(header.receiver),
      sectorSize: Int(header.sectorSize), index: StoreLogIndex(header.index), term: header.term)
    self.incarnation = header.incarnation
    self.warrant = try MemberIdentity.warrant(header.warrant)
  }
}

extension Blocktree_V1_InstallHeader {
  package init(_ header: SnapshotHeader) {
    self.init()
    self.generation = header.generation
    self.sender = header.sender.rawValue
    self.receiver = header.receiver.rawValue
    self.sectorSize = UInt32(clamping: header.sectorSize)
    self.index = header.index.rawValue
    self.term = header.term
    self.incarnation = header.incarnation
    self.warrant = Data(header.warrant)
  }
}
