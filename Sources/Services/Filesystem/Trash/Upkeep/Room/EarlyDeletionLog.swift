// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Support
package import Trust

/// Reports items that were deleted before their time: to the process's log, and in a record for `StatFilesystem`.
final class EarlyDeletionLog: Sendable {
  private let reporter: Mutex<(@Sendable (EarlyDeletion) -> Void)?> = Mutex(nil)
  private let gatewayRecord: Mutex<EarlyDeletionRecord?> = Mutex(nil)

  func setReporter(_ report: @escaping @Sendable (EarlyDeletion) -> Void) { self.reporter.withLock { $0 = report } }

  /// Reports a deletion. The stored count can miss deletions that happen at the same time.
  func add(_ deletion: EarlyDeletion, in filesystem: Filesystem) async {
    self.reporter.withLock { $0 }?(deletion)
    let new: EarlyDeletionRecord = EarlyDeletionRecord(
      itemCount: UInt64(deletion.itemCount), lastTime: filesystem.now())
    // The write that needs the room must not fail because of this record.
    if let member = filesystem.role.replica(of: filesystem.sectors.generation) {
      let stored: EarlyDeletionRecord? = (try? member.tasks.all()[EarlyDeletionRecord.id]).flatMap { .init(bytes: $0) }
      try? await filesystem.setTask(EarlyDeletionRecord.id, new.adding(stored, at: new.lastTime).bytes)
    } else {
      // A gateway cannot read the cluster's record, so it has its own.
      let record: EarlyDeletionRecord = self.gatewayRecord.withLock { record in
        record = new.adding(record, at: new.lastTime)
        return record ?? new
      }
      let suffix: Substring = Digest32(sha256: filesystem.identity.path.bytes).description.prefix(16)
      try? await filesystem.sectors.setTask("\(EarlyDeletionRecord.id)-\(suffix)", record.bytes)
    }
  }
}

/// Items in the trash that were deleted to make room for one change.
package struct EarlyDeletion: Hashable, Sendable {
  package let itemCount: Int
  /// The path of the limited directory or owner; nil for a full disk.
  package let limit: String?
  /// Nil if the change came from another process.
  package let writer: TreePath?
  /// The error that has kept a replaced or removed file from entering the trash. It takes the place of ``limit``.
  package var refusal: String?
}

/// A cluster's recent early deletions. The record is stored among the tasks.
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

  /// The sum of two records. Ignores `other` if it is older than seven days.
  fileprivate func adding(_ other: EarlyDeletionRecord?, at now: Int64) -> EarlyDeletionRecord {
    guard let other, other.lastTime > now - Self.lifetime else { return self }
    return EarlyDeletionRecord(
      itemCount: self.itemCount &+ other.itemCount, lastTime: max(self.lastTime, other.lastTime))
  }
}

extension EarlyDeletionRecord {
  /// The sum of the stored records; nil if nothing was deleted early in the last seven days.
  init?(recentIn filesystem: Filesystem) {
    self.init(itemCount: 0, lastTime: 0)
    for (id, bytes) in (try? filesystem.role.storedTasks()) ?? [:] where id.hasPrefix(Self.id) {
      self = self.adding(EarlyDeletionRecord(bytes: bytes), at: filesystem.now())
    }
    if self.itemCount == 0 { return nil }
  }

  fileprivate init?(bytes: [UInt8]) {
    guard var reader = try? CanonicalReader(bytes, label: Self.encodingLabel),
      let itemCount = try? reader.integer(UInt64.self), let time = try? reader.integer(UInt64.self)
    else { return nil }
    self.init(itemCount: itemCount, lastTime: Int64(bitPattern: time))
  }
}
