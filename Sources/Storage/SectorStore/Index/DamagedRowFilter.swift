// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRDB
internal import SnapshotItems

/// Decides which rows a snapshot leaves out if damage must not end it: damaged ones, and those that belong to a damaged
/// or missing one. Certificates and facts are never left out, because all files may need them.
struct DamagedRowFilter: Sendable {
  private(set) var omitted: Set<DamagePlace> = []
  /// The record or session that was looked up last.
  private var lastOwner: (place: DamagePlace, isIntact: Bool)?

  /// Nil if the row is left out.
  mutating func row(_ kind: SnapshotItemKind, _ columns: Row, in database: Database) throws -> IndexRow? {
    let row: IndexRow
    do { row = try SQLiteIndexSnapshot.row(kind, columns) } catch {
      guard case .damaged(let place) = error, kind != .certificate, kind != .fact else { throw error }
      self.omitted.insert(place)
      return nil
    }
    switch row {
    case .group(let key, _):
      let sql: String = "SELECT inode, version, flags, parents, bytes, checksum FROM records WHERE inode = ?"
      return try self.isIntact(.record(key.inode), .record, sql, [Int64(bitPattern: key.inode)], database) ? row : nil
    case .result(let session, _, _):
      let sql: String = "SELECT session, owner, opened_at, highest, last_used, checksum FROM sessions WHERE session = ?"
      return try self.isIntact(.session(session), .session, sql, [Data(session.bytes)], database) ? row : nil
    default: return row
    }
  }

  private mutating func isIntact(
    _ place: DamagePlace, _ kind: SnapshotItemKind, _ sql: String, _ key: StatementArguments, _ database: Database
  ) throws -> Bool {
    if let lastOwner, lastOwner.place == place { return lastOwner.isIntact }
    let isIntact: Bool =
      try database.cachedStatement(sql: sql).firstRow(key) { (try? SQLiteIndexSnapshot.row(kind, $0)) != nil } ?? false
    if !isIntact { self.omitted.insert(place) }
    self.lastOwner = (place, isIntact)
    return isIntact
  }

  /// The records that only the table of children knows. Damage to a page can hide rows.
  static func missingRecords(in database: Database) throws -> [DamagePlace] {
    try database.cachedStatement(sql: "SELECT inode FROM parents WHERE inode NOT IN (SELECT inode FROM records)")
      .rows([]) { .record($0.unsigned(0)) }
  }
}
