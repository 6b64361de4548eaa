// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRDB
internal import SnapshotItems
internal import Support

/// A read transaction that stays open, on its own connection.
///
/// SQLite continues to accept transactions meanwhile, but cannot restart its write-ahead log: the file grows with each
/// checkpoint until the snapshot ends.
final class SQLiteIndexSnapshot: StoreIndexSnapshot {
  /// Nil after `close`. Locked during reads, so that no read is running when `close` returns.
  private let snapshot: ConditionLock<DatabaseSnapshot?>
  /// Nil while a damaged row ends a read.
  private let filter: Mutex<DamagedRowFilter?> = Mutex(nil)

  init(_ snapshot: DatabaseSnapshot) { self.snapshot = ConditionLock(snapshot) }

  func close() { self.snapshot.withLock { $0 = nil } }

  func lastApplied() throws(StoreError) -> (index: LogIndex, term: UInt64) {
    try self.read { try SQLiteIndex.lastApplied($0) }
  }

  func omitDamagedRows() { self.filter.withLock { $0 = DamagedRowFilter() } }

  func omittedRows() throws(StoreError) -> Set<DamagePlace> {
    guard let omitted = self.filter.withLock({ $0?.omitted }) else { return [] }
    do { return omitted.union(try self.read(DamagedRowFilter.missingRecords)) } catch {
      // The table of children is not part of a snapshot.
      guard case .damaged = error else { throw error }
      return omitted
    }
  }

  func rowCounts() throws(StoreError) -> SnapshotCounts {
    if self.filter.withLock({ $0?.omitted.isEmpty }) == false {
      var counts: SnapshotCounts = SnapshotCounts()
      try self.forEachRow(after: nil) { row in
        counts.countRow(row.cursor.kind)
        return true
      }
      return counts
    }
    return try self.read { database in
      func count(_ rows: String) throws -> UInt64 {
        UInt64(try Int64.fetchOne(database, sql: "SELECT count(*) FROM " + rows) ?? 0)
      }
      var counts = SnapshotCounts()
      counts.records = try count("records")
      counts.blockGroups = try count("block_groups") - Self.truncatedGroupCount(database)
      counts.sessions = try count("sessions")
      counts.results = try count(Self.openSessionResultsQuery)
      counts.certificates = try count("certificates")
      counts.facts = try count("facts")
      return counts
    }
  }

  func forEachRow(
    after cursor: SnapshotCursor?, _ body: (IndexRow) throws(StoreError) -> Bool
  ) throws(StoreError) {
    try self.read { database in
      var rest = cursor
      var filter: DamagedRowFilter? = self.filter.withLock { $0 }
      defer { self.filter.withLock { $0 = filter } }
      for kind in [SnapshotItemKind.record, .blocks, .session, .result, .certificate, .fact] {
        if let cursor, kind.rawValue < cursor.kind.rawValue { continue }
        guard try Self.forEachRow(kind, after: rest, in: database, &filter, body) else { return }
        rest = nil
      }
    }
  }

  func read<Value>(_ body: (Database) throws -> Value) throws(StoreError) -> Value {
    try self.snapshot.withLock { snapshot throws(StoreError) in
      guard let snapshot else { throw .closed }
      return try translatingErrors { try snapshot.unsafeRead(body) }
    }
  }

  private static func truncatedGroupCount(_ database: Database) throws -> UInt64 {
    var count: UInt64 = 0
    for (inode, truncations) in try SQLiteIndex.truncations(database) {
      let rows = try Row.fetchCursor(
        database, sql: "SELECT level, number, version FROM block_groups WHERE inode = ?",
        arguments: [Int64(bitPattern: inode)])
      while let row = try rows.next() {
        let level = UInt8(truncatingIfNeeded: row.unsigned(0))
        let key = BlockGroupKey(inode: inode, level: level, group: row.unsigned(1))
        if truncations.contains(where: { $0.removes(key, version: row.unsigned(2)) }) { count += 1 }
      }
    }
    return count
  }

  // MARK: Rows

  /// The results of open sessions, up to the highest sequence number of each. The query compares unsigned numbers that
  /// are stored as signed integers with the same bit pattern.
  private static let openSessionResultsQuery = """
    results AS r CROSS JOIN sessions AS s ON s.session = r.session AND
      CASE WHEN (r.sequence < 0) = (s.highest < 0) THEN r.sequence <= s.highest ELSE s.highest < 0 END
    """

  /// Calls `body` for the rows of one kind behind the cursor, until it returns false. Returns false in that case. The
  /// cursor must be of this kind, or nil.
  private static func forEachRow(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, in database: Database, _ filter: inout DamagedRowFilter?,
    _ body: (IndexRow) throws(StoreError) -> Bool
  ) throws -> Bool {
    guard let rows = try Self.rowsAfterCursor(kind, after: cursor, in: database) else { return true }
    let truncations = kind == .blocks ? try SQLiteIndex.truncations(database) : [:]
    while let next = try rows.next() {
      guard let row = try filter == nil ? Self.row(kind, next) : filter?.row(kind, next, in: database) else { continue }
      if case .group(let key, let group) = row,
        truncations[key.inode]?.contains(where: { $0.removes(key, version: group.version) }) == true
      {
        continue
      }
      guard try body(row) else { return false }
    }
    return true
  }

  /// The rows of a kind behind a cursor of this kind, in order.
  ///
  /// - Parameter all: whether to include results that belong to no open session.
  static func rowsAfterCursor(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, all: Bool = false, in database: Database
  ) throws -> RowCursor? {
    let sql: String
    var arguments: StatementArguments = []
    // Without a cursor, include the row with the lowest possible key.
    let isBehind = cursor == nil ? ">=" : ">"
    switch kind {
    case .record:
      sql = """
        SELECT inode, version, flags, parents, bytes, checksum FROM records WHERE inode \(isBehind) ? ORDER BY inode
        """
      var inode = Int64.min
      if case .record(let last) = cursor { inode = Int64(bitPattern: last) }
      arguments = [inode]
    case .blocks:
      sql = """
        SELECT inode, level, number, version, pointers, checksum FROM block_groups
        WHERE (inode, level, number) >= (?, ?, ?) ORDER BY inode, level, number
        """
      arguments = [Int64.min, Int64.min, Int64.min]
      if case .blocks(let key, _) = cursor {
        arguments = [Int64(bitPattern: key.inode), Int64(key.level), Int64(bitPattern: key.group)]
      }
    case .session:
      sql = """
        SELECT session, owner, opened_at, highest, last_used, checksum FROM sessions
        WHERE session \(isBehind) ? ORDER BY session
        """
      var session: [UInt8] = []
      if case .session(let last) = cursor { session = last.bytes }
      arguments = [Data(session)]
    case .result:
      sql = """
        SELECT r.session, r.sequence, r.result, r.checksum FROM \(all ? "results AS r" : Self.openSessionResultsQuery)
        WHERE (r.session, r.sequence) \(isBehind) (?, ?) ORDER BY r.session, r.sequence
        """
      arguments = [Data(), Int64.min]
      if case .result(let session, let sequence) = cursor {
        arguments = [Data(session.bytes), Int64(bitPattern: sequence)]
      }
    case .certificate:
      sql = "SELECT digest, bytes, checksum FROM certificates WHERE digest \(isBehind) ? ORDER BY digest"
      var digest: [UInt8] = []
      if case .certificate(let last) = cursor { digest = last.bytes }
      arguments = [Data(digest)]
    case .fact:
      sql = "SELECT key, value, checksum FROM facts WHERE key \(isBehind) ? ORDER BY key"
      var key = ""
      if case .fact(let last) = cursor { key = last }
      arguments = [Data(key.utf8)]
    case .end: return nil
    }
    return try Row.fetchCursor(database.cachedStatement(sql: sql), arguments: arguments)
  }

  static func row(_ kind: SnapshotItemKind, _ row: some IndexColumns) throws(StoreError) -> IndexRow {
    switch kind {
    case .record: return .record(try SQLiteIndex.record(row.unsigned(0), row, from: 1))
    case .blocks:
      let level = UInt8(truncatingIfNeeded: row.unsigned(1))
      let key = BlockGroupKey(inode: row.unsigned(0), level: level, group: row.unsigned(2))
      return .group(key, try SQLiteIndex.blockGroup(key, row, from: 3))
    case .session:
      let (bytes, header) = SQLiteIndex.session(row)
      guard let session = SessionID(bytes) else { throw .damaged(.index("session")) }
      guard RowChecksum.session(session, header) == row.unsigned(5) else { throw .damaged(.session(session)) }
      return .session(session, header)
    case .result:
      let (sequence, result) = (row.unsigned(1), row.bytes(2))
      guard let session = SessionID(row.bytes(0)) else { throw .damaged(.index("result")) }
      guard RowChecksum.result(session, sequence, result) == row.unsigned(3) else { throw .damaged(.session(session)) }
      return .result(session, sequence: sequence, bytes: result)
    case .certificate:
      let bytes = row.bytes(1)
      guard let digest = Digest(row.bytes(0)) else { throw .damaged(.index("certificate")) }
      guard RowChecksum.certificate(digest, bytes) == row.unsigned(2) else { throw .damaged(.certificate(digest)) }
      return .certificate(digest, bytes: bytes)
    case .fact, .end:
      let (key, value) = (String(decoding: row.bytes(0), as: UTF8.self), row.bytes(1))
      guard RowChecksum.fact(key, value) == row.unsigned(2) else { throw .damaged(.fact(key)) }
      return .fact(key: key, value: value)
    }
  }
}
