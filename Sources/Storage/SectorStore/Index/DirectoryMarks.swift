// SPDX-License-Identifier: Apache-2.0

/// The directories that a background job must visit: each one, until the job unmarks it, and again after each change.
/// Performs no I/O, and costs nothing until it is used. See ``MarkedDirectories``.
struct DirectoryMarks: Sendable {
  /// The last entry that changed each marked directory; zero if that was before the marks were set up.
  private(set) var lastChanges: [UInt64: LogIndex] = [:]
  /// Whether changes set marks.
  var isTracking: Bool = false
  /// Whether the directories from before the tracking were added.
  private(set) var isComplete: Bool = false

  /// A close saves no marks if there are more.
  static let savedCountMax: Int = 1 << 20

  init() {}

  mutating func note(_ change: RecordChange, at index: LogIndex) {
    guard self.isTracking else { return }
    switch change {
    case .put(let record): if RecordUsage(record: record.bytes).isDirectory { self.lastChanges[record.inode] = index }
    case .remove(let inode): self.lastChanges[inode] = nil
    }
  }

  mutating func complete(with directories: [UInt64]) {
    for inode in directories where self.lastChanges[inode] == nil { self.lastChanges[inode] = .zero }
    (self.isTracking, self.isComplete) = (true, true)
  }

  mutating func unmark(_ inode: UInt64, unlessChangedAfter index: LogIndex) {
    if let last = self.lastChanges[inode], last <= index { self.lastChanges[inode] = nil }
  }

  func encode(to writer: inout ByteWriter) {
    guard self.isComplete, self.lastChanges.count <= Self.savedCountMax else { return }
    writer.append(UInt32(self.lastChanges.count))
    for inode in self.lastChanges.keys.sorted() { writer.append(inode) }
  }

  /// Reads marks from the end of the input, if it has any.
  init(from reader: inout ByteReader) throws(ByteReader.Malformed) {
    if reader.isAtEnd { return }
    var directories: [UInt64] = []
    for _ in 0..<(try reader.readCount(itemSize: 8)) { directories.append(try reader.read()) }
    self.complete(with: directories)
  }
}
