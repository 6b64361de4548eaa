// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import GRDBSQLite

/// A statement that is run for many rows. It passes values directly to SQLite, because GRDB allocates several objects
/// per value, which takes longer than SQLite needs for the row.
struct RowStatement {
  enum Value {
    case signed(Int64)
    case unsigned(UInt64)
    case bytes([UInt8])
  }

  private let database: Database
  private let statement: Statement

  /// SQLITE_TRANSIENT: SQLite copies the bytes.
  private static let transientDestructor = unsafeBitCast(-1, to: sqlite3_destructor_type.self)

  init(_ database: Database, _ sql: String) throws {
    self.database = database
    self.statement = try database.makeStatement(sql: sql)
  }

  /// Reuses the connection's prepared statement for this SQL.
  init(_ database: Database, cached sql: String) throws {
    self.database = database
    self.statement = try database.cachedStatement(sql: sql)
  }

  /// Runs the statement with a value for each parameter.
  func run(_ values: Value...) throws {
    defer { sqlite3_reset(self.statement.sqliteStatement) }
    _ = try self.step(values)
  }

  /// The first column of the first row, as a blob; nil without a row.
  func firstBlob(_ values: Value...) throws -> [UInt8]? {
    let handle = self.statement.sqliteStatement
    defer { sqlite3_reset(handle) }
    guard try self.step(values) else { return nil }
    guard let bytes = sqlite3_column_blob(handle, 0) else { return [] }
    return [UInt8](UnsafeRawBufferPointer(start: bytes, count: Int(sqlite3_column_bytes(handle, 0))))
  }

  /// Decodes the first row; nil without a row. The columns are valid only during `decode`.
  func firstRow<Decoded>(_ values: Value..., decode: (Columns) throws -> Decoded) throws -> Decoded? {
    let handle: OpaquePointer = self.statement.sqliteStatement
    defer { sqlite3_reset(handle) }
    return try self.step(values) ? decode(Columns(handle: handle)) : nil
  }

  struct Columns: IndexColumns {
    fileprivate let handle: OpaquePointer

    func unsigned(_ column: Int) -> UInt64 {
      guard sqlite3_column_type(self.handle, CInt(column)) == SQLITE_INTEGER else { return .max }
      return UInt64(bitPattern: sqlite3_column_int64(self.handle, CInt(column)))
    }

    func bytes(_ column: Int) -> [UInt8] {
      let type: CInt = sqlite3_column_type(self.handle, CInt(column))
      guard type == SQLITE_BLOB || type == SQLITE_TEXT, let bytes = sqlite3_column_blob(self.handle, CInt(column))
      else { return [] }
      return [UInt8](UnsafeRawBufferPointer(start: bytes, count: Int(sqlite3_column_bytes(self.handle, CInt(column)))))
    }
  }

  /// Returns whether there is a row.
  private func step(_ values: [Value]) throws -> Bool {
    let handle = self.statement.sqliteStatement
    var code = SQLITE_OK
    for (position, value) in values.enumerated() where code == SQLITE_OK {
      let number = CInt(position + 1)
      switch value {
      case .signed(let value): code = sqlite3_bind_int64(handle, number, value)
      case .unsigned(let value): code = sqlite3_bind_int64(handle, number, Int64(bitPattern: value))
      // A blob without an address would be NULL.
      case .bytes(let bytes) where bytes.isEmpty: code = sqlite3_bind_zeroblob(handle, number, 0)
      case .bytes(let bytes):
        code = bytes.withUnsafeBytes {
          sqlite3_bind_blob64(handle, number, $0.baseAddress, UInt64($0.count), Self.transientDestructor)
        }
      }
    }
    if code == SQLITE_OK { code = sqlite3_step(handle) }
    switch code {
    case SQLITE_ROW: return true
    case SQLITE_DONE: return false
    default:
      throw DatabaseError(resultCode: ResultCode(rawValue: code), message: self.database.lastErrorMessage)
    }
  }
}
