// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Consecutive written bytes that can be stored in one step, with attributes that were set meanwhile.
struct PendingWrite: Hashable, Sendable {
  /// The offset of the first byte; nil to append to the file when it is stored.
  let offset: UInt64?
  private(set) var bytes: [UInt8]
  private(set) var attributes: WrittenAttributes
  /// Whether the program's `write` returns only when these bytes are stored.
  var isAwaited: Bool = false

  init(_ bytes: [UInt8], at offset: UInt64?, clearsSetID: Bool) {
    self.offset = offset
    self.bytes = bytes
    self.attributes = WrittenAttributes(clearsSetID: clearsSetID)
  }

  /// The size of one atomic write.
  private var byteCountMax: Int {
    self.offset == nil ? MountLimits.transferByteCountMax : MountLimits.writeStepByteCountMax
  }

  var isFull: Bool { self.bytes.count >= self.byteCountMax }

  /// The written range. Nil if the step appends, or sets a mode or times.
  var plainRange: Range<UInt64>? {
    guard self.attributes == WrittenAttributes(clearsSetID: self.attributes.clearsSetID) else { return nil }
    return self.offset.map { Range(from: $0, count: self.bytes.count) }
  }

  /// Adds bytes that follow the present ones directly, or overwrite them. Returns false for any other offset, or if
  /// there is no space.
  mutating func mergeIfAdjacent(_ more: [UInt8], at offset: UInt64?, clearsSetID: Bool) -> Bool {
    guard let start = self.position(of: offset) else { return false }
    let end = start + more.count
    guard end <= self.byteCountMax else { return false }
    if start == self.bytes.count {
      self.bytes.append(contentsOf: more)
    } else {
      self.bytes.replaceSubrange(start..<min(end, self.bytes.count), with: more)
    }
    // An earlier modification time does not apply to these bytes.
    self.attributes.modified = nil
    if clearsSetID { self.attributes.clearsSetID = true }
    return true
  }

  /// Adds attributes that were set after the bytes were written.
  mutating func set(_ later: WrittenAttributes) {
    if let mode = later.mode { (self.attributes.mode, self.attributes.clearsSetID) = (mode, false) }
    if let accessed = later.accessed { self.attributes.accessed = accessed }
    if let modified = later.modified { self.attributes.modified = modified }
    if later.clearsSetID { self.attributes.clearsSetID = true }
  }

  /// The file's description as it will be when these bytes are stored, unless other clients change the file.
  func applied(to info: FileInfo) -> FileInfo {
    var info = info
    let (end, overflows) = (self.offset ?? info.size).addingReportingOverflow(UInt64(self.bytes.count))
    if !overflows { info.size = max(info.size, end) }
    info.storedByteCount = max(info.storedByteCount, info.size)
    info.holeByteCount -= min(info.holeByteCount, UInt64(self.bytes.count))
    if let mode = self.attributes.mode { info.mode = mode }
    if self.attributes.clearsSetID { info.mode = info.mode.withoutEffectiveSetID }
    let now = Timestamp.now
    // If both times were equal, the access time was never set, and changes with the modification time.
    let accessed = info.accessed == info.modified ? nil : info.accessed
    info.changed = now
    info.modified = self.attributes.modified ?? now
    info.accessed = self.attributes.accessed ?? accessed ?? info.modified
    return info
  }

  /// The position of a file offset within these bytes or directly behind them; nil for any other offset.
  private func position(of offset: UInt64?) -> Int? {
    guard let begin = self.offset else { return offset == nil ? self.bytes.count : nil }
    guard let offset, offset >= begin else { return nil }
    let distance = offset - begin
    guard distance <= UInt64(self.bytes.count) else { return nil }
    return Int(distance)
  }
}

extension Range<UInt64> {
  /// A range of a file. It ends at the largest offset if it would overflow.
  init(from offset: UInt64, count: Int) { self = offset..<offset + Swift.min(UInt64(count), .max - offset) }
}
