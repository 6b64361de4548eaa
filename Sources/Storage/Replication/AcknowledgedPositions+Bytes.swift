// SPDX-License-Identifier: Apache-2.0

package import Raft

extension AcknowledgedPositions {
  /// The stored encoding: for each member its id, term and index (8 bytes each, big-endian), sorted by id.
  package var bytes: [UInt8] {
    var bytes: [UInt8] = []
    for (member, position) in self.byMember.sorted(by: { $0.key < $1.key }) {
      for number in [member.rawValue, position.term.rawValue, position.index.rawValue] {
        withUnsafeBytes(of: number.bigEndian) { bytes.append(contentsOf: $0) }
      }
    }
    return bytes
  }

  /// Returns nil if the bytes are malformed.
  package init?(bytes: [UInt8]) {
    guard bytes.count.isMultiple(of: 24), bytes.count <= 24 * Membership.countMax else { return nil }
    func number(at start: Int) -> UInt64 { bytes[start..<start + 8].reduce(0) { $0 << 8 | UInt64($1) } }
    var positions: [MemberID: LogPosition] = [:]
    for start in stride(from: 0, to: bytes.count, by: 24) {
      positions[MemberID(number(at: start))] = LogPosition(
        index: Raft.LogIndex(number(at: start + 16)), term: Term(number(at: start + 8)))
    }
    self.init(positions)
  }
}
