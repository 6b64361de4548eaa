// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRDB
internal import GRDBSQLite
internal import Support

/// The index in SQLite: write-ahead logging, `synchronous=FULL`, one transaction for each checkpoint. See Format.md.
///
/// Unsigned numbers are stored as SQLite's signed integers with the same bit pattern. Each row has a checksum.
package final class SQLiteIndex: StoreIndex {
  let database: DatabasePool
  /// SQLite's main file, for ``dropKernelPageCache()``. It stays open as long as SQLite has it open, because closing
  /// any descriptor of a file releases all locks that the process has on it.
  let file: any StoreFile
  let path: String
  /// The snapshot of a running structure check.
  let structureCheckSnapshot = Mutex<DatabaseSnapshot?>(nil)
  let isClosed = Mutex(false)
  /// Open snapshots, so that closing the index closes them. Released ones are ignored.
  private let snapshots = Mutex<[WeakSnapshot]>([])

  /// How long a write waits for SQLite's write lock. There is only one writer, but a reader that sees the log's header
  /// change takes that lock for a moment, to read the header again.
  private static let busyMilliseconds: Int32 = 60_000

  private struct WeakSnapshot: Sendable {
    weak let snapshot: SQLiteIndexSnapshot?
  }

  /// Opens the index at this path, or creates an empty one.
  package init(path: String) throws(StoreError) {
    _ = SQLiteSystemCalls.areInstalled
    do throws(FileError) {
      // SQLite would create the file readable for other users. Its other files get the mode of this one.
      self.file = try HostFiles().open(path, create: true)
    } catch {
      throw StoreError(error)
    }
    self.path = path
    var configuration = Configuration()
    configuration.maximumReaderCount = 4
    configuration.busyMode = .timeout(TimeInterval(Self.busyMilliseconds) / 1_000)
    self.database = try translatingErrors {
      let pool = try DatabasePool(path: path, configuration: configuration)
      // Set `synchronous` here, not while the connection is prepared: the pool selects NORMAL when it turns on
      // write-ahead logging. With NORMAL, transactions are not durable yet when the store's log is recycled.
      try pool.writeWithoutTransaction { database in
        try database.execute(sql: "PRAGMA synchronous = FULL")
        // While a snapshot is read, SQLite's log cannot restart, and keeps growing. Limit the size of the file after a
        // restart.
        try database.execute(sql: "PRAGMA journal_size_limit = \(64 << 20)")
        // If a sync failed before the last process ended, parts of SQLite's log may exist only in the kernel's memory.
        // Copying the log to the main file and syncing that makes them durable.
        try Self.emptyLog(database)
      }
      try pool.write { try Self.createMissingTables($0) }
      return pool
    }
  }

  /// Moves SQLite's log into the main file. Fails at once if a snapshot is open, because writes would wait meanwhile.
  private static func emptyLog(_ database: Database) throws {
    sqlite3_busy_timeout(database.sqliteConnection, 0)
    defer { sqlite3_busy_timeout(database.sqliteConnection, self.busyMilliseconds) }
    try database.checkpoint(.truncate)
  }

  private static func createMissingTables(_ database: Database) throws {
    try database.execute(
      sql: """
        CREATE TABLE IF NOT EXISTS applied(
          id INTEGER PRIMARY KEY CHECK (id = 1), log_index INTEGER NOT NULL, term INTEGER NOT NULL,
          checksum INTEGER NOT NULL);
        CREATE TABLE IF NOT EXISTS records(
          inode INTEGER PRIMARY KEY, version INTEGER NOT NULL, flags INTEGER NOT NULL, parents BLOB NOT NULL,
          bytes BLOB NOT NULL, checksum INTEGER NOT NULL);
        CREATE INDEX IF NOT EXISTS records_by_flags ON records(flags) WHERE flags <> 0;
        CREATE TABLE IF NOT EXISTS parents(
          parent INTEGER NOT NULL, inode INTEGER NOT NULL, PRIMARY KEY (parent, inode)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS block_groups(
          inode INTEGER NOT NULL, level INTEGER NOT NULL, number INTEGER NOT NULL, version INTEGER NOT NULL,
          pointers BLOB NOT NULL, checksum INTEGER NOT NULL, PRIMARY KEY (inode, level, number)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS sessions(
          session BLOB PRIMARY KEY, owner BLOB NOT NULL, opened_at INTEGER NOT NULL, highest INTEGER NOT NULL,
          last_used INTEGER NOT NULL, checksum INTEGER NOT NULL) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS results(
          session BLOB NOT NULL, sequence INTEGER NOT NULL, result BLOB NOT NULL, checksum INTEGER NOT NULL,
          PRIMARY KEY (session, sequence)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS certificates(
          digest BLOB PRIMARY KEY, bytes BLOB NOT NULL, checksum INTEGER NOT NULL) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS facts(
          key BLOB PRIMARY KEY, value BLOB NOT NULL, checksum INTEGER NOT NULL) WITHOUT ROWID;
        """)
  }

  /// SQLite's `synchronous` level of transactions: 2 is FULL.
  package var synchronousLevel: Int {
    get throws {
      try self.database.writeWithoutTransaction { try Int.fetchOne($0, sql: "PRAGMA synchronous") } ?? 0
    }
  }

  // MARK: Reading

  package func lastApplied() throws(StoreError) -> (index: LogIndex, term: UInt64) {
    try self.read { try Self.lastApplied($0) }
  }

  static func lastApplied(_ database: Database) throws -> (index: LogIndex, term: UInt64) {
    guard let row = try Row.fetchOne(database, sql: "SELECT log_index, term, checksum FROM applied") else {
      return (.zero, 0)
    }
    let (index, term) = (LogIndex(row.unsigned(0)), row.unsigned(1))
    guard RowChecksum.applied(index, term) == row.unsigned(2) else { throw StoreError.damaged(.index("applied")) }
    return (index, term)
  }

  private static let recordQuery: String =
    "SELECT version, flags, parents, bytes, checksum FROM records WHERE inode = ?"

  package func record(_ inode: UInt64) throws(StoreError) -> StoredRecord? {
    try self.read { try Self.record(inode, RowStatement($0, cached: Self.recordQuery)) }
  }

  package func intactRecords(_ inodes: [UInt64]) throws(StoreError) -> [StoredRecord?] {
    try self.read { database in
      let statement: RowStatement = try RowStatement(database, cached: Self.recordQuery)
      var records: [StoredRecord?] = []
      try database.inTransaction(.deferred) {
        records = inodes.map { try? Self.record($0, statement) }
        // SQLite refuses to commit a transaction that has met a damaged page.
        return .rollback
      }
      return records
    }
  }

  private static func record(_ inode: UInt64, _ statement: RowStatement) throws -> StoredRecord? {
    try statement.firstRow(.unsigned(inode)) { try Self.record(inode, $0, from: 0) }
  }

  package func unverifiedRecordVersion(_ inode: UInt64) throws(StoreError) -> UInt64? {
    try self.read { database in
      try database.cachedStatement(sql: "SELECT version FROM records WHERE inode = ?")
        .firstRow([Int64(bitPattern: inode)]) { $0.unsigned(0) }
    }
  }

  /// The record in a row whose columns from `first` on are version, flags, parents, bytes and checksum.
  static func record(_ inode: UInt64, _ row: some IndexColumns, from first: Int) throws(StoreError) -> StoredRecord {
    let parentBytes = row.bytes(first + 2)
    guard let parents = Self.parents(parentBytes), let flags = UInt32(exactly: row.unsigned(first + 1)) else {
      throw .damaged(.record(inode))
    }
    let record = StoredRecord(
      inode: inode, version: row.unsigned(first), bytes: row.bytes(first + 3), parents: parents,
      flags: RecordFlags(rawValue: flags))
    guard RowChecksum.record(record, parents: parentBytes) == row.unsigned(first + 4) else {
      throw .damaged(.record(inode))
    }
    return record
  }

  package func blockGroup(_ key: BlockGroupKey) throws(StoreError) -> BlockGroup? {
    try self.read { database in
      try database.cachedStatement(
        sql: "SELECT version, pointers, checksum FROM block_groups WHERE inode = ? AND level = ? AND number = ?"
      )
      .firstRow([Int64(bitPattern: key.inode), Int64(key.level), Int64(bitPattern: key.group)]) {
        try Self.blockGroup(key, $0, from: 0)
      }
    }
  }

  /// The group in a row whose columns from `first` on are version, pointers and checksum.
  static func blockGroup(_ key: BlockGroupKey, _ row: some IndexColumns, from first: Int) throws(StoreError)
    -> BlockGroup
  {
    let (version, pointers) = (row.unsigned(first), row.bytes(first + 1))
    guard RowChecksum.blockGroup(key, version, pointers) == row.unsigned(first + 2),
      let group = BlockGroup(version: version, encoded: pointers)
    else { throw .damaged(.blockMap(inode: key.inode, level: key.level, group: key.group)) }
    return group
  }

  package func blockGroupKeys(
    inode: UInt64, affectedBy truncation: BlockTruncation, countMax: Int
  ) throws(StoreError) -> [BlockGroupKey] {
    try self.read { database in
      var keys: [BlockGroupKey] = []
      func add(_ condition: String, _ numbers: Int64...) throws {
        let arguments = [Int64(bitPattern: inode)] + numbers + [Int64(countMax - keys.count)]
        keys += try database.cachedStatement(
          sql: "SELECT level, number FROM block_groups WHERE inode = ? AND \(condition) LIMIT ?"
        )
        .rows(StatementArguments(arguments)) {
          BlockGroupKey(inode: inode, level: UInt8(truncatingIfNeeded: $0.unsigned(0)), group: $0.unsigned(1))
        }
      }
      for (level, kept) in truncation.keptCounts.enumerated() {
        try add("level = ? AND number >= ?", Int64(level), Int64(bitPattern: kept >> 6))
      }
      try add("level >= ?", truncation.keptCounts.isEmpty ? .min : Int64(truncation.keptCounts.count))
      return keys
    }
  }

  package func blockGroups(
    inode: UInt64, after last: BlockGroupKey?, countMax: Int
  ) throws(StoreError) -> [(key: BlockGroupKey, group: BlockGroup?)] {
    try self.read { database in
      let start = last.map { [Int64($0.level), Int64(bitPattern: $0.group)] } ?? [0, .min]
      return try database.cachedStatement(
        sql: """
          SELECT level, number, version, pointers, checksum FROM block_groups
          WHERE inode = ? AND (level, number) > (?, ?) AND level < 256 ORDER BY level, number LIMIT ?
          """
      )
      .rows(StatementArguments([Int64(bitPattern: inode)] + start + [Int64(countMax)])) { row in
        let level = UInt8(truncatingIfNeeded: row.unsigned(0))
        let key = BlockGroupKey(inode: inode, level: level, group: row.unsigned(1))
        return (key, try? Self.blockGroup(key, row, from: 2))
      }
    }
  }

  package func truncations() throws(StoreError) -> [UInt64: [BlockTruncation]] {
    try self.read { try Self.truncations($0) }
  }

  static func truncations(_ database: Database) throws -> [UInt64: [BlockTruncation]] {
    guard try database.tableExists("truncations") else { return [:] }
    let rows = try database.cachedStatement(sql: "SELECT inode, items, checksum FROM truncations")
      .rows([]) { ($0.unsigned(0), $0.bytes(1), $0.unsigned(2)) }
    var truncations: [UInt64: [BlockTruncation]] = [:]
    for (inode, bytes, checksum) in rows {
      guard RowChecksum.truncations(inode, bytes) == checksum, let items = BlockTruncation.decoded(bytes) else {
        throw StoreError.damaged(.index("truncations"))
      }
      truncations[inode] = items
    }
    return truncations
  }

  package func forEachBlockGroup(_ body: (BlockGroupKey, BlockGroup) -> Void) throws(StoreError) {
    try self.read { database in
      let rows = try Row.fetchCursor(
        database, sql: "SELECT inode, level, number, version, pointers, checksum FROM block_groups")
      while let row = try rows.next() {
        let level = UInt8(truncatingIfNeeded: row.unsigned(1))
        let key = BlockGroupKey(inode: row.unsigned(0), level: level, group: row.unsigned(2))
        let pointers = row.bytes(4)
        guard RowChecksum.blockGroup(key, row.unsigned(3), pointers) == row.unsigned(5),
          let group = BlockGroup(version: row.unsigned(3), encoded: pointers)
        else { continue }
        body(key, group)
      }
    }
  }

  package func inodes(parent: UInt64) throws(StoreError) -> [UInt64] {
    try self.read { database in
      try database.cachedStatement(sql: "SELECT inode FROM parents WHERE parent = ?")
        .rows([Int64(bitPattern: parent)]) { $0.unsigned(0) }
    }
  }

  package func inodes(_ selection: InodeSelection) throws(StoreError) -> [UInt64] {
    switch selection {
    case .numbered(let numbers):
      return try self.read { database in
        try database.cachedStatement(sql: "SELECT inode FROM records WHERE inode BETWEEN ? AND ?")
          .rows([Int64(clamping: numbers.lowerBound), Int64(clamping: numbers.upperBound)]) { $0.unsigned(0) }
      }
    case .withoutParents:
      return try self.read { database in
        try database.cachedStatement(sql: "SELECT inode FROM records WHERE length(parents) = 0")
          .rows([]) { $0.unsigned(0) }
      }
    case .containing(let bytes, let numbers):
      return try self.read { database in
        try database.cachedStatement(sql: "SELECT inode FROM records WHERE inode BETWEEN ? AND ? AND instr(bytes, ?)")
          .rows([Int64(clamping: numbers.lowerBound), Int64(clamping: numbers.upperBound), Data(bytes)]) {
            $0.unsigned(0)
          }
      }
    case .directories: return try self.parentInodes()
    }
  }

  package func parentInodes() throws(StoreError) -> [UInt64] {
    try self.read { try $0.cachedStatement(sql: "SELECT DISTINCT parent FROM parents").rows([]) { $0.unsigned(0) } }
  }

  package func inodes(flag: RecordFlags) throws(StoreError) -> [UInt64] {
    try self.read { database in
      try database.cachedStatement(sql: "SELECT inode FROM records WHERE flags <> 0 AND flags & ? = ?")
        .rows([Int64(flag.rawValue), Int64(flag.rawValue)]) { $0.unsigned(0) }
    }
  }

  package func inodeMax() throws(StoreError) -> UInt64 {
    try self.read { database in
      let record = try Int64.fetchOne(database, sql: "SELECT max(inode) FROM records") ?? 0
      let group = try Int64.fetchOne(database, sql: "SELECT max(inode) FROM block_groups") ?? 0
      return UInt64(bitPattern: max(record, group))
    }
  }

  package func sessions() throws(StoreError) -> [SessionID: SessionHeader] {
    let rows = try self.read { database in
      try database.cachedStatement(
        sql: "SELECT session, owner, opened_at, highest, last_used, checksum FROM sessions"
      )
      .rows([]) { (Self.session($0), $0.unsigned(5)) }
    }
    var sessions: [SessionID: SessionHeader] = [:]
    for ((bytes, header), checksum) in rows {
      // Treat a damaged session as unknown. Its operations are not applied again, and no other data is lost.
      guard let session = SessionID(bytes), RowChecksum.session(session, header) == checksum else { continue }
      sessions[session] = header
    }
    return sessions
  }

  /// Decodes a row with session, owner, opened_at, highest and last_used.
  static func session(_ row: some IndexColumns) -> (bytes: [UInt8], header: SessionHeader) {
    let header = SessionHeader(
      owner: row.bytes(1), openedAt: Int64(bitPattern: row.unsigned(2)), highest: row.unsigned(3),
      lastUsed: LogIndex(row.unsigned(4)))
    return (row.bytes(0), header)
  }

  package func result(_ session: SessionID, sequence: UInt64) throws(StoreError) -> [UInt8]? {
    let row = try self.read { database in
      try database.cachedStatement(sql: "SELECT result, checksum FROM results WHERE session = ? AND sequence = ?")
        .firstRow([Data(session.bytes), Int64(bitPattern: sequence)]) { ($0.bytes(0), $0.unsigned(1)) }
    }
    guard let (result, checksum) = row else { return nil }
    guard RowChecksum.result(session, sequence, result) == checksum else { throw .damaged(.session(session)) }
    return result
  }

  package func certificate(_ digest: Digest) throws(StoreError) -> [UInt8]? {
    let row = try self.read { database in
      try database.cachedStatement(sql: "SELECT bytes, checksum FROM certificates WHERE digest = ?")
        .firstRow([Data(digest.bytes)]) { ($0.bytes(0), $0.unsigned(1)) }
    }
    guard let (bytes, checksum) = row else { return nil }
    guard RowChecksum.certificate(digest, bytes) == checksum else { throw .damaged(.certificate(digest)) }
    return bytes
  }

  package func facts() throws(StoreError) -> [String: [UInt8]] {
    let rows = try self.read { database in
      try database.cachedStatement(sql: "SELECT key, value, checksum FROM facts")
        .rows([]) { (String(decoding: $0.bytes(0), as: UTF8.self), $0.bytes(1), $0.unsigned(2)) }
    }
    var facts: [String: [UInt8]] = [:]
    for (key, value, checksum) in rows {
      guard RowChecksum.fact(key, value) == checksum else { throw .damaged(.fact(key)) }
      facts[key] = value
    }
    return facts
  }

  package func close() {
    guard
      !self.isClosed.withLock({ isClosed in
        defer { isClosed = true }
        return isClosed
      })
    else { return }
    // An open snapshot would keep the next opening from emptying SQLite's log.
    for item in self.snapshots.withLock({ $0 }) { item.snapshot?.close() }
    // Copy everything into the main file. If this fails, the next opening finds the data in SQLite's log.
    _ = try? self.database.writeWithoutTransaction(Self.emptyLog)
    try? self.database.close()
  }

  package func trimFilesReturningReusableBytes() -> Int {
    // Empty SQLite's log. This fails while the log is being read; the next call tries again.
    _ = try? self.database.writeWithoutTransaction(Self.emptyLog)
    let free = try? self.database.unsafeRead { database in
      (try Int.fetchOne(database, sql: "PRAGMA freelist_count") ?? 0)
        * (try Int.fetchOne(database, sql: "PRAGMA page_size") ?? 0)
    }
    return free ?? 0
  }

  package func importProgress() throws(StoreError) -> [UInt8]? {
    let row = try self.read { database in
      guard try database.tableExists("import") else { return ([UInt8], UInt64)?.none }
      return try Row.fetchOne(database, sql: "SELECT mark, checksum FROM import").map { ($0.bytes(0), $0.unsigned(1)) }
    }
    guard let (mark, checksum) = row else { return nil }
    guard RowChecksum.importProgress(mark) == checksum else { throw .damaged(.index("import")) }
    return mark
  }

  package func snapshot() throws(StoreError) -> any StoreIndexSnapshot {
    let snapshot = SQLiteIndexSnapshot(try translatingErrors { try self.database.makeSnapshot() })
    self.snapshots.withLock { snapshots in
      snapshots.removeAll { $0.snapshot == nil }
      snapshots.append(WeakSnapshot(snapshot: snapshot))
    }
    guard !self.isClosed.withLock({ $0 }) else {
      // `close` may have looked for snapshots before this one was added.
      snapshot.close()
      throw .closed
    }
    return snapshot
  }

  private func read<Value>(_ body: (Database) throws -> Value) throws(StoreError) -> Value {
    try translatingErrors { try self.database.unsafeRead(body) }
  }

  static func parents(_ bytes: [UInt8]) -> [UInt64]? {
    guard bytes.count % 8 == 0 else { return nil }
    return stride(from: 0, to: bytes.count, by: 8).map { start in
      bytes.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: start, as: UInt64.self)) }
    }
  }

  // MARK: Writing

  package func write(_ layer: ChangeLayer) throws(StoreError) {
    try self.write(layer) { _ in }
  }

  package func write(_ layer: ChangeLayer, importMark mark: [UInt8]) throws(StoreError) {
    try self.write(layer) { database in
      let result = try RowStatement(database, "DELETE FROM results WHERE session = ? AND sequence = ?")
      for (session, sequence) in layer.removedResults { try result.run(.bytes(session.bytes), .unsigned(sequence)) }
      let certificate = try RowStatement(database, "DELETE FROM certificates WHERE digest = ?")
      for digest in layer.removedCertificates { try certificate.run(.bytes(digest.bytes)) }
      // Create the table only here, so that stores without an import do not have it.
      try database.execute(
        sql: """
          CREATE TABLE IF NOT EXISTS import(
            id INTEGER PRIMARY KEY CHECK (id = 1), mark BLOB NOT NULL, checksum INTEGER NOT NULL)
          """)
      try database.execute(
        sql: "INSERT OR REPLACE INTO import VALUES (1, ?, ?)",
        arguments: [Data(mark), Int64(bitPattern: RowChecksum.importProgress(mark))])
    }
  }

  private func write(_ layer: ChangeLayer, and others: (Database) throws -> Void) throws(StoreError) {
    try translatingErrors {
      let path = try self.database.write { database in
        try Self.writeRecords(layer, to: database)
        try Self.writeBlockGroups(layer, to: database)
        try Self.writeTruncations(layer, to: database)
        try Self.writeSessions(layer, to: database)
        let certificate = try RowStatement(database, "INSERT OR REPLACE INTO certificates VALUES (?, ?, ?)")
        for (digest, bytes) in layer.certificates {
          try certificate.run(
            .bytes(digest.bytes), .bytes(bytes), .unsigned(RowChecksum.certificate(digest, bytes)))
        }
        let fact = try RowStatement(database, "INSERT OR REPLACE INTO facts VALUES (?, ?, ?)")
        let removal = try RowStatement(database, "DELETE FROM facts WHERE key = ?")
        for (key, value) in layer.facts {
          if value.isEmpty {
            try removal.run(.bytes(Array(key.utf8)))
          } else {
            try fact.run(.bytes(Array(key.utf8)), .bytes(value), .unsigned(RowChecksum.fact(key, value)))
          }
        }
        try RowStatement(database, "INSERT OR REPLACE INTO applied VALUES (1, ?, ?, ?)").run(
          .unsigned(layer.lastIndex.rawValue), .unsigned(layer.lastTerm),
          .unsigned(RowChecksum.applied(layer.lastIndex, layer.lastTerm)))
        try others(database)
        return sqlite3_db_filename(database.sqliteConnection, "main").map { String(cString: $0) }
      }
      // SQLite does not report errors of copying its log to the main file afterwards, so check for them here.
      if let path, SQLiteSystemCalls.hasSyncFailed(path) { throw StoreError.failed("the index could not be synced") }
    }
  }

  private static func writeRecords(_ layer: ChangeLayer, to database: Database) throws {
    let inodeMax = try Int64.fetchOne(database, sql: "SELECT max(inode) FROM records") ?? 0
    let put = try RowStatement(database, "INSERT OR REPLACE INTO records VALUES (?, ?, ?, ?, ?, ?)")
    let remove = try RowStatement(database, "DELETE FROM records WHERE inode = ?")
    let oldParents = try RowStatement(database, "SELECT parents FROM records WHERE inode = ?")
    let addParent = try RowStatement(database, "INSERT OR IGNORE INTO parents VALUES (?, ?)")
    let removeParent = try RowStatement(database, "DELETE FROM parents WHERE parent = ? AND inode = ?")
    // Write in key order, so that consecutive rows are often on the same page.
    for inode in layer.records.keys.sorted() {
      guard let state = layer.records[inode] else { continue }
      var newParents: [UInt8] = []
      for parent in state.record?.parents ?? [] {
        withUnsafeBytes(of: parent.littleEndian) { newParents.append(contentsOf: $0) }
      }
      let before = Int64(bitPattern: inode) > inodeMax ? [] : try oldParents.firstBlob(.unsigned(inode)) ?? []
      if before != newParents {
        for parent in Self.parents(before) ?? [] { try removeParent.run(.unsigned(parent), .unsigned(inode)) }
        for parent in state.record?.parents ?? [] { try addParent.run(.unsigned(parent), .unsigned(inode)) }
      }
      if let record = state.record {
        try put.run(
          .unsigned(inode), .unsigned(record.version), .unsigned(UInt64(record.flags.rawValue)), .bytes(newParents),
          .bytes(record.bytes), .unsigned(RowChecksum.record(record, parents: newParents)))
      } else {
        try remove.run(.unsigned(inode))
      }
    }
  }

  private static func writeBlockGroups(_ layer: ChangeLayer, to database: Database) throws {
    let put = try RowStatement(database, "INSERT OR REPLACE INTO block_groups VALUES (?, ?, ?, ?, ?, ?)")
    let remove = try RowStatement(
      database, "DELETE FROM block_groups WHERE inode = ? AND level = ? AND number = ?")
    let keys = layer.groups.keys.sorted { ($0.inode, $0.level, $0.group) < ($1.inode, $1.level, $1.group) }
    for key in keys {
      guard let group = layer.groups[key] else { continue }
      if group.isEmpty {
        try remove.run(.unsigned(key.inode), .unsigned(UInt64(key.level)), .unsigned(key.group))
      } else {
        let pointers = group.encoded()
        try put.run(
          .unsigned(key.inode), .unsigned(UInt64(key.level)), .unsigned(key.group), .unsigned(group.version),
          .bytes(pointers), .unsigned(RowChecksum.blockGroup(key, group.version, pointers)))
      }
    }
  }

  private static func writeTruncations(_ layer: ChangeLayer, to database: Database) throws {
    if layer.truncations.isEmpty { return }
    // Few stores ever need this table.
    try database.execute(
      sql: """
        CREATE TABLE IF NOT EXISTS truncations(
          inode INTEGER PRIMARY KEY, items BLOB NOT NULL, checksum INTEGER NOT NULL)
        """)
    let put = try RowStatement(database, "INSERT OR REPLACE INTO truncations VALUES (?, ?, ?)")
    let remove = try RowStatement(database, "DELETE FROM truncations WHERE inode = ?")
    for (inode, items) in layer.truncations {
      if items.isEmpty {
        try remove.run(.unsigned(inode))
      } else {
        let bytes = BlockTruncation.encoded(items)
        try put.run(.unsigned(inode), .bytes(bytes), .unsigned(RowChecksum.truncations(inode, bytes)))
      }
    }
  }

  private static func writeSessions(_ layer: ChangeLayer, to database: Database) throws {
    let forget = try RowStatement(database, "DELETE FROM results WHERE session = ?")
    let drop = try RowStatement(database, "DELETE FROM sessions WHERE session = ?")
    for session in layer.evicted {
      try forget.run(.bytes(session.bytes))
      try drop.run(.bytes(session.bytes))
    }
    let result = try RowStatement(database, "INSERT OR REPLACE INTO results VALUES (?, ?, ?, ?)")
    for (session, results) in layer.results {
      let key = session.bytes
      // Skip results that are too old to be queried: they would only be deleted again.
      let highest = layer.sessions[session]?.highestSequence ?? 0
      let tooOld = highest - min(highest, StoreConfiguration.resultsPerSessionMax)
      for sequence in results.keys.filter({ $0 > tooOld }).sorted() {
        guard let bytes = results[sequence] else { continue }
        try result.run(
          .bytes(key), .unsigned(sequence), .bytes(bytes), .unsigned(RowChecksum.result(session, sequence, bytes)))
      }
    }
    let put = try RowStatement(database, "INSERT OR REPLACE INTO sessions VALUES (?, ?, ?, ?, ?, ?)")
    // Numbers from 2^63 on are negative in SQLite, but higher than all others.
    let trim = try RowStatement(database, "DELETE FROM results WHERE session = ? AND sequence BETWEEN 0 AND ?")
    let trimHigh = try RowStatement(
      database, "DELETE FROM results WHERE session = ? AND (sequence >= 0 OR sequence <= ?)")
    for (session, header) in layer.sessions {
      let key = session.bytes
      try put.run(
        .bytes(key), .bytes(header.owner), .signed(header.openedAt), .unsigned(header.highestSequence),
        .unsigned(header.lastUsed.rawValue), .unsigned(RowChecksum.session(session, header)))
      if header.highestSequence > StoreConfiguration.resultsPerSessionMax {
        let last = Int64(bitPattern: header.highestSequence - StoreConfiguration.resultsPerSessionMax)
        try (last < 0 ? trimHigh : trim).run(.bytes(key), .signed(last))
      }
    }
  }
}

extension Statement {
  func firstRow<Value>(_ arguments: StatementArguments, _ body: (Row) throws -> Value) throws -> Value? {
    let rows = try Row.fetchCursor(self, arguments: arguments)
    return try rows.next().map(body)
  }

  func rows<Value>(_ arguments: StatementArguments, _ body: (Row) -> Value) throws -> [Value] {
    let rows = try Row.fetchCursor(self, arguments: arguments)
    var values: [Value] = []
    while let row = try rows.next() { values.append(body(row)) }
    return values
  }
}

/// The columns of a row. Reading never traps: a column of an unexpected type is damage, which the checksum detects.
protocol IndexColumns {
  func unsigned(_ column: Int) -> UInt64
  func bytes(_ column: Int) -> [UInt8]
}

extension Row: IndexColumns {
  func unsigned(_ column: Int) -> UInt64 {
    if case .int64(let number) = (self[column] as DatabaseValue).storage { UInt64(bitPattern: number) } else { .max }
  }

  func bytes(_ column: Int) -> [UInt8] {
    switch (self[column] as DatabaseValue).storage {
    case .blob(let data): [UInt8](data)
    case .string(let string): Array(string.utf8)
    default: []
    }
  }
}

func translatingErrors<Value>(_ body: () throws -> Value) throws(StoreError) -> Value {
  do {
    return try body()
  } catch let error as DatabaseError {
    switch error.resultCode {
    case .SQLITE_FULL: throw .noSpace
    case .SQLITE_CORRUPT, .SQLITE_NOTADB: throw .damaged(.index(error.message ?? "corrupt"))
    default: throw .failed("index: \(error)")
    }
  } catch let error as StoreError {
    throw error
  } catch {
    throw .failed("index: \(error)")
  }
}
