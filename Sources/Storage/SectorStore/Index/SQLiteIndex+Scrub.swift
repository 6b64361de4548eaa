// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRDB
internal import SnapshotItems
internal import Support

extension SQLiteIndex {
  /// Maximum number of faults to ask SQLite for. More would not help.
  private static let faultsMax = 32
  private static let faultMessageBytesMax = 200

  package func checkStructure() throws(StoreError) -> StructureCheckResult {
    self.dropKernelPageCache()
    var check = StructureCheckResult(damaged: [], byteCount: self.byteCount())
    do throws(StoreError) {
      // Use a separate connection, whose cache is empty.
      let snapshot = try translatingReadErrors { try self.database.makeSnapshot() }
      self.structureCheckSnapshot.withLock { $0 = snapshot }
      defer { self.structureCheckSnapshot.withLock { $0 = nil } }
      let lines = try translatingReadErrors {
        try snapshot.unsafeRead { database in
          if self.isClosed.withLock({ $0 }) { throw StoreError.closed }
          _ = try Self.lastApplied(database)
          return try String.fetchAll(database, sql: "PRAGMA integrity_check(\(Self.faultsMax))")
        }
      }
      for line in lines where line != "ok" {
        let place = Self.place(of: line)
        if !check.damaged.contains(place) { check.damaged.append(place) }
      }
    } catch {
      guard case .damaged(let place) = error else { throw error }
      check.damaged.append(place)
    }
    return check
  }

  /// Returns the damaged place that a message of SQLite reports: the derived part that it names, or else the whole
  /// index.
  private static func place(of line: String) -> DamagePlace {
    for part in DerivedIndexPart.allCases
    where line.hasSuffix("index " + part.rawValue) || line.hasSuffix("order for " + part.rawValue) {
      return part.place
    }
    return .index(String(line.prefix(self.faultMessageBytesMax)))
  }

  package func damagedSessions() throws(StoreError) -> [DamagePlace] {
    let snapshot = try self.snapshot()
    defer { snapshot.close() }
    var damaged: [DamagePlace] = []
    try snapshot.scanIncludingDamaged(.session, after: nil) { row in
      if case .damaged(let place) = row { damaged.append(place) }
      return damaged.count < ScrubStep.damagedMax
    }
    return damaged
  }

  package func interruptStructureCheck() { self.structureCheckSnapshot.withLock { $0 }?.interrupt() }

  package func dropKernelPageCache() {
    self.file.dropPageCache(byteCount: 0, at: 0)
    // SQLite takes no locks on this file, so opening and closing it is safe.
    (try? HostFiles().open(self.path + "-wal", create: false))?.dropPageCache(byteCount: 0, at: 0)
  }

  package func byteCount() -> Int {
    Int(clamping: (try? self.file.size()) ?? 0)
  }

  package func rebuildIfRecordsIntact(_ part: DerivedIndexPart) throws(StoreError) -> Bool {
    try translatingErrors {
      switch part {
      case .flags:
        try self.database.write { try $0.execute(sql: "REINDEX records_by_flags") }
        return true
      case .parents:
        do {
          try self.database.write { try Self.rebuildParents($0) }
          return true
        } catch StoreError.damaged(.record) {
          return false
        }
      }
    }
  }

  private static func rebuildParents(_ database: Database) throws {
    try database.execute(sql: "DELETE FROM parents")
    let add = try database.makeStatement(sql: "INSERT OR IGNORE INTO parents VALUES (?, ?)")
    let rows = try Row.fetchCursor(
      database, sql: "SELECT inode, version, flags, parents, bytes, checksum FROM records")
    while let row = try rows.next() {
      let record = try Self.record(row.unsigned(0), row, from: 1)
      for parent in record.parents {
        try add.execute(arguments: [Int64(bitPattern: parent), Int64(bitPattern: record.inode)])
      }
    }
  }
}

/// Like `translatingErrors`, but read errors of the disk also count as damage.
private func translatingReadErrors<Value>(_ body: () throws -> Value) throws(StoreError) -> Value {
  try translatingErrors {
    do { return try body() } catch let error as DatabaseError {
      switch error.resultCode {
      case .SQLITE_IOERR: throw StoreError.damaged(.index(error.message ?? "cannot be read"))
      case .SQLITE_INTERRUPT: throw StoreError.closed
      default: throw error
      }
    }
  }
}

extension SQLiteIndexSnapshot {
  func scanIncludingDamaged(
    _ kind: SnapshotItemKind, after cursor: SnapshotCursor?, _ body: (ScannedRow) -> Bool
  ) throws(StoreError) {
    try self.readDetectingDamage { database in
      guard let rows = try Self.rowsAfterCursor(kind, after: cursor, all: true, in: database) else { return }
      let isChild = try database.makeStatement(sql: "SELECT 1 FROM parents WHERE parent = ? AND inode = ?")
      while let row = try rows.next() {
        let goesOn: Bool
        do throws(StoreError) {
          let whole = try Self.row(kind, row)
          if case .record(let record) = whole, try !Self.hasAllParentRows(record, isChild),
            !body(.damaged(DerivedIndexPart.parents.place))
          {
            return
          }
          goesOn = body(.whole(whole))
        } catch {
          guard case .damaged(let place) = error else { throw error }
          goesOn = body(.damaged(place))
        }
        guard goesOn else { return }
      }
    }
  }

  private func readDetectingDamage<Value>(_ body: (Database) throws -> Value) throws(StoreError) -> Value {
    try self.read { database in try translatingReadErrors { try body(database) } }
  }

  private static func hasAllParentRows(_ record: StoredRecord, _ isChild: Statement) throws(StoreError) -> Bool {
    for parent in record.parents {
      let found = try translatingReadErrors {
        try isChild.firstRow([Int64(bitPattern: parent), Int64(bitPattern: record.inode)]) { _ in true }
      }
      if found == nil { return false }
    }
    return true
  }

  func verifyParentTable(after row: ParentRow?, countMax: Int) throws(StoreError) -> ParentTableScan {
    try self.readDetectingDamage { database in
      var scan = ParentTableScan(next: nil, rowCount: 0, isWrong: false)
      let isBehind = row == nil ? ">=" : ">"
      let first = row.map { [Int64(bitPattern: $0.parent), Int64(bitPattern: $0.inode)] } ?? [.min, .min]
      let rows = try Row.fetchCursor(
        database,
        sql: """
          SELECT p.parent, p.inode, r.version, r.flags, r.parents, r.bytes, r.checksum
          FROM parents AS p LEFT JOIN records AS r ON r.inode = p.inode
          WHERE (p.parent, p.inode) \(isBehind) (?, ?) ORDER BY p.parent, p.inode LIMIT ?
          """, arguments: [first[0], first[1], countMax])
      while let row = try rows.next() {
        let child = ParentRow(parent: row.unsigned(0), inode: row.unsigned(1))
        scan.rowCount += 1
        scan.resumeAfter = child
        if row.isNull(2) {
          scan.hasWrongRow = true
        } else if let record = try? SQLiteIndex.record(child.inode, row, from: 2) {
          // The parents of a damaged record are unknown. The record is reported as damaged itself.
          if !record.parents.contains(child.parent) { scan.hasWrongRow = true }
        }
      }
      if scan.rowCount < countMax { scan.resumeAfter = nil }
      return scan
    }
  }
}

extension Row {
  fileprivate func isNull(_ column: Int) -> Bool { (self[column] as DatabaseValue).isNull }
}
