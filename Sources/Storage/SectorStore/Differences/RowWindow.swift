// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems

/// Consecutive rows of one kind from an index, few enough to keep in memory.
struct RowWindow: Sendable {
  private(set) var rows: [IndexRow] = []
  /// The end of the window's keys: the last row, or the last possible key of the kind.
  private(set) var through: SnapshotCursor

  /// The cost of a window's rows, in bytes.
  static let costMax: Int = 2 << 20

  /// Reads the rows after a position, which must not be the end.
  ///
  /// - Parameter skipsDamage: whether to leave out rows that cannot be read, instead of throwing.
  init(
    _ index: any StoreIndexSnapshot, after position: SnapshotCursor?, skipsDamage: Bool = false,
    cost: (IndexRow) -> Int = { $0.byteCount }
  ) throws(StoreError) {
    let kind = SnapshotItemKind(after: position)
    self.through = kind.lastCursor
    var (last, total) = (position, 0)
    var damage: DamagePlace?
    do throws(StoreError) {
      try index.scanIncludingDamaged(kind, after: position?.kind == kind ? position : nil) { scanned in
        switch scanned {
        case .damaged(let place):
          damage = place
          return skipsDamage
        case .whole(let row):
          guard row.cursor.follows(last) else { return true }
          last = row.cursor
          self.rows.append(row)
          total += cost(row)
          if total >= Self.costMax { self.through = row.cursor }
          return total < Self.costMax
        }
      }
    } catch {
      guard case .damaged(let place) = error else { throw error }
      damage = place
    }
    if let damage, !skipsDamage { throw .damaged(damage) }
  }
}

extension SnapshotItemKind {
  /// The kind of the next possible key.
  init(after position: SnapshotCursor?) {
    let kind = position?.kind ?? .record
    self = position == kind.lastCursor ? SnapshotItemKind(rawValue: kind.rawValue + 1) ?? .end : kind
  }

  /// The position behind all possible rows of this kind.
  var lastCursor: SnapshotCursor {
    let (number, session) = (UInt64(Int64.max), SessionID(high: .max, low: .max))
    return switch self {
    case .record: .record(number)
    case .blocks: BlockGroupKey(inode: number, level: .max, group: number).rowCursor
    case .session: .session(session)
    case .result: .result(session, sequence: number)
    case .certificate: Digest([UInt8](repeating: .max, count: 32)).map { .certificate($0) } ?? .end
    case .fact, .end: .end
    }
  }
}

extension SnapshotCursor {
  /// Whether this cursor is behind a position. Nil is the start.
  func follows(_ position: SnapshotCursor?) -> Bool { position.map { $0 < self } ?? true }
}

extension BlockGroupKey {
  /// The position behind the whole group.
  var rowCursor: SnapshotCursor { .blocks(self, covered: BlockGroup.blockCountMax) }
}

extension IndexRow {
  /// The part of the row that is equal on all members. A group has all checksums, but neither slots nor bytes.
  var comparedItem: SnapshotItem {
    switch self {
    case .record(let record): return .record(record)
    case .group(let key, let group):
      var blocks = SnapshotBlocks(key: key, version: group.version, mask: 0, skipped: 0, checksums: [], bytes: [])
      for (position, pointer) in group.pointers.enumerated() where pointer.slot != nil {
        blocks.presentBlockMask |= 1 << UInt64(position)
        blocks.checksums.append(pointer.checksum)
      }
      return .blocks(blocks)
    case .session(let session, let header): return .session(session, header)
    case .result(let session, let sequence, let bytes): return .result(session, sequence: sequence, bytes: bytes)
    case .certificate(let digest, let bytes): return .certificate(digest, bytes: bytes)
    case .fact(let key, let value): return .fact(key: key, value: value)
    }
  }

  /// The size of the blocks that the row refers to.
  func blockByteCount(_ configuration: StoreConfiguration) -> Int {
    guard case .group(let key, let group) = self else { return 0 }
    return group.pointers.count { $0.slot != nil } * configuration.blockSize(level: key.level)
  }
}
