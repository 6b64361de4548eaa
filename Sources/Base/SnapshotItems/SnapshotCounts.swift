// SPDX-License-Identifier: Apache-2.0

/// Number of rows of each kind in a snapshot.
package struct SnapshotCounts: Hashable, Sendable {
  package var records: UInt64 = 0
  package var blockGroups: UInt64 = 0
  package var sessions: UInt64 = 0
  package var results: UInt64 = 0
  package var certificates: UInt64 = 0
  package var facts: UInt64 = 0

  package static let encodedByteCount: Int = 48

  package init() {}

  package init?(encoded: ArraySlice<UInt8>) {
    var fields: BinaryFieldReader = BinaryFieldReader(bytes: encoded)
    for field in [\Self.records, \.blockGroups, \.sessions, \.results, \.certificates, \.facts] {
      guard let number = fields.number(8) else { return nil }
      self[keyPath: field] = number
    }
  }

  /// The numbers in the order of their encoding.
  package var all: [UInt64] {
    [self.records, self.blockGroups, self.sessions, self.results, self.certificates, self.facts]
  }

  package mutating func countRow(_ kind: SnapshotItemKind) {
    switch kind {
    case .record: self.records += 1
    case .blocks: self.blockGroups += 1
    case .session: self.sessions += 1
    case .result: self.results += 1
    case .certificate: self.certificates += 1
    case .fact: self.facts += 1
    case .end: break
    }
  }
}
