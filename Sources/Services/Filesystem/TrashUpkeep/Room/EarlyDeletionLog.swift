// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Support
package import Trust

/// Reports items that were deleted before their time: to the process's log, and in a record for `StatFilesystem`.
final class EarlyDeletionLog: Sendable {
  private let reporter: Mutex<(@Sendable (EarlyDeletion) -> Void)?> = Mutex(nil)

  func setReporter(_ report: @escaping @Sendable (EarlyDeletion) -> Void) { self.reporter.withLock { $0 = report } }

  /// Reports a deletion. The stored count can miss deletions that happen at the same time.
  func add(_ deletion: EarlyDeletion, in filesystem: Filesystem) async {
    self.reporter.withLock { $0 }?(deletion)
    let earlier: UInt64 = EarlyDeletionRecord(recentIn: filesystem)?.itemCount ?? 0
    let record = EarlyDeletionRecord(itemCount: earlier &+ UInt64(deletion.itemCount), lastTime: filesystem.now())
    // The write that needs the room must not fail because of this record.
    try? await filesystem.setTask(EarlyDeletionRecord.id, record.bytes)
  }
}

/// Items in the trash that were deleted to make room for one change.
package struct EarlyDeletion: Hashable, Sendable {
  package let itemCount: Int
  /// The path of the limited directory or owner; nil for a full disk.
  package let limit: String?
  /// Nil if the change came from another process.
  package let writer: TreePath?
}

/// A cluster's recent early deletions. The record is among the tasks, where earlier releases ignore it.
struct EarlyDeletionRecord: Hashable, Sendable {
  let itemCount: UInt64
  /// In nanoseconds since 1970 UTC.
  let lastTime: Int64

  static let id: String = "trash-deleted-early"
  private static let encodingLabel: String = "blocktree/trash-deleted-early"
  /// Seven days, in nanoseconds.
  private static let lifetime: Int64 = 604_800_000_000_000

  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(self.itemCount)
    writer.write(UInt64(bitPattern: self.lastTime))
    return writer.bytes
  }
}

extension EarlyDeletionRecord {
  /// The stored record; nil if nothing was deleted early in the last seven days.
  init?(recentIn filesystem: Filesystem) {
    guard let bytes = try? filesystem.member?.tasks.all()[Self.id],
      var reader = try? CanonicalReader(bytes, label: Self.encodingLabel),
      let itemCount = try? reader.integer(UInt64.self), let time = try? reader.integer(UInt64.self),
      Int64(bitPattern: time) > filesystem.now() - Self.lifetime
    else { return nil }
    self.init(itemCount: itemCount, lastTime: Int64(bitPattern: time))
  }
}
