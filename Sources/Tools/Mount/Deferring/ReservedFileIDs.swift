// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The ids for deferred files. If a process has stored a file with another id, as after a change of the leader, the
/// mount keeps showing the reserved one.
struct ReservedFileIDs: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// Old reservations are probably forgotten by the process.
  static let lifetime: Duration = .seconds(30)
  /// With this many translated ids, the mount stops deferring.
  private static let translatedCountMax: Int = 65_536

  private var unused: [UInt64: (ids: ArraySlice<FileID>, expiry: Instant)] = [:]
  private var shownByStored: [FileID: FileID] = [:]
  private var storedByShown: [FileID: FileID] = [:]

  var isExhausted: Bool { self.storedByShown.count >= Self.translatedCountMax }

  mutating func add(_ ids: [FileID], at now: Instant) {
    if let first = ids.first { self.unused[first.generation] = (ids[...], now + Self.lifetime) }
  }

  mutating func take(in generation: UInt64, at now: Instant) -> FileID? {
    guard let expiry = self.unused[generation]?.expiry, now < expiry else { return nil }
    return self.unused[generation]?.ids.popFirst()
  }

  mutating func record(_ reserved: FileID, storedAs stored: FileID) {
    if reserved == stored { return }
    (self.shownByStored[stored], self.storedByShown[reserved]) = (reserved, stored)
    self.unused[reserved.generation] = nil
  }

  func shown(_ id: FileID) -> FileID { self.shownByStored[id] ?? id }

  func stored(_ path: PathAndFileID) -> PathAndFileID {
    guard let known = path.knownFile, let id = self.storedByShown[known.file] else { return path }
    return PathAndFileID(path.path, .init(id, name: known.name), isLost: path.hasStalePath)
  }
}
