// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
private import Synchronization
internal import Trust

/// A name that a file has lost.
struct VacatedName: Sendable {
  struct Location: Hashable, Sendable {
    let directory: FileID
    let name: PathComponent
  }

  let location: Location
  let file: FileID
  let lineage: Lineage
}

/// The files that editors have renamed aside or removed, and may be about to replace.
///
/// Only this process remembers them. If it forgets one, the next file of that name is unrelated.
final class SavesInProgress: Sendable {
  struct Save: Sendable {
    let vacated: VacatedName
    /// Nil if the file was removed.
    let temporaryName: PathComponent?
    let caller: TreePath
    /// Nanoseconds since 1970 UTC.
    let time: Int64
  }

  /// The longest pause within a save, in nanoseconds.
  private static let pauseMax: UInt64 = 60_000_000_000
  /// At least half as many saves are remembered.
  private static let countMax: Int = 16_384

  private let saves: Mutex<ApproximateLRUCache<VacatedName.Location, Save>> = Mutex(
    .init(bytesMax: SavesInProgress.countMax))

  /// Notes a removal, or a rename within a directory unless the new name suggests a document of the same type.
  func note(_ save: Save) {
    if let next = save.temporaryName?.description, case let former = save.vacated.location.name.description,
      let dot = former.lastIndex(of: "."), next.hasSuffix(former[dot...]), next.first != ".", next.first != "~"
    {
      return
    }
    self.saves.withLock { $0.insert(save, for: save.vacated.location, byteCount: 1) }
  }

  func forget(_ location: VacatedName.Location) { self.saves.withLock { $0.remove(location) } }

  func save(at location: VacatedName.Location) -> Save? { self.saves.withLock { $0.value(for: location) } }

  /// Whether two times can belong to one save.
  static func areClose(_ one: Int64, _ other: Int64) -> Bool {
    (Int128(one) - Int128(other)).magnitude <= Self.pauseMax
  }
}
