// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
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
    let step: Continuation.Step
    /// Nil unless the trash has taken the file.
    var nameInTrash: PathComponent?
    /// False if the trash has taken the file only for the sake of its versions.
    var isWorthAVersion: Bool = true
  }

  /// At least half as many saves are remembered.
  private static let countMax: Int = 16_384

  private let saves: Mutex<ApproximateLRUCache<VacatedName.Location, Save>> = Mutex(
    .init(bytesMax: SavesInProgress.countMax))
  /// The renames by their new names.
  private let renames: Mutex<ApproximateLRUCache<VacatedName.Location, Save>> = Mutex(
    .init(bytesMax: SavesInProgress.countMax))
  /// The files that programs have created in place of removed ones.
  private let rebuilt: Mutex<ApproximateLRUCache<FileID, Bool>> = Mutex(.init(bytesMax: SavesInProgress.countMax))

  /// Notes a removal, or a rename within a directory. A note of a change that is not committed matches no entry.
  func note(_ save: Save) {
    if let name = save.temporaryName, case let former = save.vacated.location {
      self.renames.withLock { $0.insert(save, for: .init(directory: former.directory, name: name), byteCount: 1) }
    }
    self.saves.withLock { $0.insert(save, for: save.vacated.location, byteCount: 1) }
  }

  /// Notes that the removed file of a name must not become a version of the next one.
  func markTemporary(at location: VacatedName.Location) {
    guard var save = self.save(at: location) else { return }
    save.isWorthAVersion = false
    self.note(save)
  }

  func markRebuilt(_ file: FileID) { self.rebuilt.withLock { $0.insert(true, for: file, byteCount: 1) } }

  func isRebuilt(_ file: FileID) -> Bool { self.rebuilt.withLock { $0.value(for: file) } ?? false }

  func forget(_ location: VacatedName.Location) { self.saves.withLock { $0.remove(location) } }

  func save(at location: VacatedName.Location) -> Save? { self.saves.withLock { $0.value(for: location) } }

  func save(renamingTo location: VacatedName.Location) -> Save? { self.renames.withLock { $0.value(for: location) } }
}
