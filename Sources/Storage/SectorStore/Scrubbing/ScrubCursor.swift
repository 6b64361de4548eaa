// SPDX-License-Identifier: Apache-2.0

internal import SnapshotItems

/// The progress of a scrub. It stays valid after a restart.
///
/// A pass verifies the header and SQLite's structure in one step, then the segments of the log, the rows of the index
/// with their blocks, and last the table of children, which is derived from the records.
package struct ScrubCursor: Hashable, Sendable {
  enum Position: Hashable, Sendable {
    /// The scrub continues after the segment `done` of the log. It leaves the log after the segment `last`, which was
    /// the newest when the scrub reached the log. Nil: the scrub has not begun to read the log.
    case log(done: UInt64, last: UInt64?)
    /// The scrub continues in the index's rows of this kind, after the cursor. Nil: at the first row.
    case rows(SnapshotItemKind, after: SnapshotCursor?)
    /// The scrub continues in the table of children, after this row. Nil: at the first row.
    case children(after: ParentRow?)
  }

  let position: Position

  init(_ position: Position) { self.position = position }

  private static let formatVersion: UInt8 = 1

  /// The encoded position; at most 300 bytes.
  package func encoded() -> [UInt8] {
    var writer = ByteWriter()
    writer.append(Self.formatVersion)
    switch self.position {
    case .log(let done, let last):
      writer.append(UInt8(1))
      writer.append(done)
      writer.append(UInt8(last == nil ? 0 : 1))
      writer.append(last ?? 0)
    case .rows(let kind, let cursor):
      writer.append(UInt8(2))
      writer.append(kind.rawValue)
      writer.append(raw: cursor?.encoded() ?? [])
    case .children(let row):
      writer.append(UInt8(3))
      if let row {
        writer.append(row.parent)
        writer.append(row.inode)
      }
    }
    return writer.bytes
  }

  /// Decodes a position; nil if the bytes are not a valid encoding.
  package init?(encoded: [UInt8]) {
    var reader = ByteReader(encoded)
    do throws(ByteReader.Malformed) {
      guard try reader.read(UInt8.self) == Self.formatVersion else { return nil }
      switch try reader.read(UInt8.self) {
      case 1:
        let done: UInt64 = try reader.read()
        let hasLast: UInt8 = try reader.read()
        let last: UInt64 = try reader.read()
        guard hasLast <= 1 else { return nil }
        self.init(.log(done: done, last: hasLast == 1 ? last : nil))
      case 2:
        guard let kind = SnapshotItemKind(rawValue: try reader.read()), kind != .end else { return nil }
        var cursor: SnapshotCursor?
        if !reader.isAtEnd {
          guard let read = SnapshotCursor(encoded: try reader.readRaw(reader.remaining)), read.kind == kind else {
            return nil
          }
          cursor = read
        }
        self.init(.rows(kind, after: cursor))
      case 3:
        var row: ParentRow?
        if !reader.isAtEnd { row = ParentRow(parent: try reader.read(), inode: try reader.read()) }
        self.init(.children(after: row))
      default: return nil
      }
      guard reader.isAtEnd else { return nil }
    } catch {
      return nil
    }
  }
}

/// A row of the index's table that lists the children of each directory.
package struct ParentRow: Hashable, Sendable {
  package var parent: UInt64
  package var inode: UInt64

  package init(parent: UInt64, inode: UInt64) {
    self.parent = parent
    self.inode = inode
  }
}

/// The result of one step of a scrub.
package struct ScrubStep: Hashable, Sendable {
  /// Where to continue; nil at the end of the pass.
  package let next: ScrubCursor?
  /// Number of bytes that were read from the disk and verified.
  package let byteCount: Int
  /// Number of verified blocks.
  package let blockCount: Int
  /// Damaged places, each confirmed by a second read. Places beyond the limit are counted in `omittedCount`.
  package let damaged: [DamagePlace]
  /// Number of further damaged places in this step.
  package let omittedCount: Int

  /// Maximum number of places in the list of one step.
  package static let damagedMax = 64
}
