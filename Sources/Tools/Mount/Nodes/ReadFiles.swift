// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// The files that programs have read in a mount with a cache time, until the mount changes them.
///
/// `mv`, `gzip` and scripts remove a file after reading it. If the cache was stale, its content would be lost.
struct ReadFiles: Sendable {
  struct Read: Sendable {
    let thread: UInt32
    private let id: FileID
    private let size: UInt64
    private let modified: Timestamp
    private let time: Timestamp = Timestamp.now
    fileprivate var wasRefused: Bool = false

    init(of info: FileInfo, by thread: UInt32) {
      (self.thread, self.id, self.size, self.modified) = (thread, info.id, info.size, info.modified)
    }

    func saw(_ info: FileInfo) -> Bool {
      self.id == info.id && self.size == info.size && self.modified == info.modified
    }

    /// Whether the file had this state before the read. Compares the leader's clock with this machine's.
    func isLater(than info: FileInfo) -> Bool { info.changed <= self.time }
  }

  private static let nameCountMax: Int = 200_000
  private static let readerCountMax: Int = 4

  private var readsByName: ApproximateLRUCache<NodeTable.EntryName, [Read]> = .init(bytesMax: ReadFiles.nameCountMax)

  /// The oldest is first.
  mutating func reads(of name: NodeTable.EntryName) -> [Read] { self.readsByName.value(for: name) ?? [] }

  mutating func record(_ read: Read, of name: NodeTable.EntryName) {
    let others: [Read] = self.reads(of: name).filter { $0.thread != read.thread }
    self.readsByName.insert(Array(others.suffix(Self.readerCountMax - 1)) + [read], for: name, byteCount: 1)
  }

  /// The kernel repeats a refused call once. A further attempt is the program's decision.
  mutating func recordRefusal(after read: Read, of name: NodeTable.EntryName) {
    if read.wasRefused { return self.forget(name) }
    var refused: Read = read
    refused.wasRefused = true
    self.record(refused, of: name)
  }

  mutating func forget(_ name: NodeTable.EntryName) { self.readsByName.remove(name) }
}
