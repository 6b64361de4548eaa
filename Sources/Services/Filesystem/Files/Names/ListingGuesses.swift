// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

/// Chooses the directories to list ahead of their use, within a caller's limits.
///
/// The next one is where a random descent most likely arrives. So a chain of single directories is followed to its end,
/// and an even tree is listed level by level.
struct ListingGuesses: Sendable {
  struct Guess: Sendable {
    let directory: FileID
    /// The way from the requested directory.
    let names: [PathComponent]
    fileprivate let chance: Double
  }

  static let directoryCountMax: Int = 256
  static let entryCountMax: Int = 4_096
  /// Estimated size of a listing without its entries and names.
  private static let listingByteCount: Int = 64

  /// The rest of each limit.
  private var directoryCount: Int
  private(set) var entryCount: Int
  private var byteCount: Int
  private let toward: PathComponent?
  /// The likeliest first.
  private var waiting: [Guess] = []

  /// - Parameter toward: the only entry of the requested directory to descend into; nil for all.
  init(directoryCount: Int, entryCount: Int, byteCount: Int, toward: PathComponent?) {
    self.directoryCount = min(directoryCount, Self.directoryCountMax) - 1
    self.entryCount = min(entryCount, Self.entryCountMax)
    self.byteCount = min(byteCount, Listings.listingPageByteCountMax)
    self.toward = toward
  }

  /// Begins with the entries of the requested directory.
  mutating func begin(with entries: [ListedEntry]) {
    guard self.charge(entries, at: []) else { return }
    self.enqueue(entries.filter { $0.name == self.toward ?? $0.name }, below: [], chance: 1)
  }

  /// A guess counts even if it is left out, which limits the work of a call.
  mutating func next() -> Guess? {
    guard self.directoryCount > 0, self.entryCount > 0, self.byteCount > 0, !self.waiting.isEmpty else { return nil }
    self.directoryCount -= 1
    return self.waiting.removeFirst()
  }

  /// Returns whether a listing fits into the answer. Its directories are then guessed, too.
  mutating func accept(_ entries: [ListedEntry], of guess: Guess) -> Bool {
    guard self.charge(entries, at: guess.names) else { return false }
    self.enqueue(entries, below: guess.names, chance: guess.chance)
    return true
  }

  private mutating func charge(_ entries: [ListedEntry], at names: [PathComponent]) -> Bool {
    self.entryCount -= entries.count
    self.byteCount -= entries.reduce(Self.listingByteCount) { $0 + $1.byteCount }
    self.byteCount -= names.reduce(0) { $0 + $1.bytes.count + 3 }
    return self.entryCount >= 0 && self.byteCount >= 0
  }

  private mutating func enqueue(_ entries: [ListedEntry], below names: [PathComponent], chance: Double) {
    let directories: [ListedEntry] = entries.filter {
      $0.type == .directory && $0.info != nil && $0.info?.servedByGeneration == nil
    }
    let share: Double = chance / Double(max(directories.count, 1))
    self.waiting.insert(
      contentsOf: directories.map { Guess(directory: $0.fileID, names: names + [$0.name], chance: share) },
      at: self.waiting.firstIndex { $0.chance < share } ?? self.waiting.count)
  }
}

extension ListingGuesses {
  init(_ message: Blocktree_V1_ListingsAhead) throws(FilesystemError) {
    var toward: PathComponent?
    if !message.toward.isEmpty { do { toward = try PathComponent(message.toward) } catch { throw .invalidPath(error) } }
    self.init(
      directoryCount: Int(message.directoryCount), entryCount: Int(message.entryCount),
      byteCount: Int(message.byteCount), toward: toward)
  }
}
