// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
private import Synchronization
internal import Trust

/// Passes a file's ``Lineage`` on when the file is saved: a caller frees its name, and gives it to another file.
///
/// That takes one edit for a replacement, and two for an editor that first removes the file or renames it aside. Only
/// this process remembers the first step. If it forgets a name, the next file there is unrelated.
final class VacatedNames: Sendable {
  private struct Location: Hashable {
    let directory: FileID
    let name: PathComponent
  }

  private struct Vacancy {
    let file: FileID
    let lineage: Lineage
    let caller: TreePath
    /// Nanoseconds since 1970 UTC.
    let time: Int64
  }

  /// The longest pause within a save, in nanoseconds.
  private static let pauseMax: UInt64 = 60_000_000_000
  /// At least half as many names are remembered.
  private static let countMax: Int = 16_384

  private let vacancies: Mutex<ApproximateLRUCache<Location, Vacancy>> = Mutex(.init(bytesMax: VacatedNames.countMax))

  /// Notes that a file loses a name. If the commit fails, the name's next removal replaces the note.
  func note(_ name: PathComponent, in directory: FileID, of file: Edit.RecordDraft, by caller: TreePath, at time: Int64)
  {
    guard !name.isInTrash, let links = file.currentLinks, let content = file.currentContent,
      let attributes = file.currentAttributes, attributes.type == .file
    else { return }
    let vacancy = Vacancy(file: file.fileID, lineage: Lineage(links, attributes, content), caller: caller, time: time)
    self.vacancies.withLock { $0.insert(vacancy, for: Location(directory: directory, name: name), byteCount: 1) }
  }

  /// The lineage of an inode that gets a name; nil if it keeps its present one.
  func lineage(
    of file: Edit.RecordDraft, named name: PathComponent, in directory: FileID, by caller: TreePath, at time: Int64
  ) -> Lineage? {
    guard let links = file.currentLinks, let content = file.currentContent, let attributes = file.currentAttributes
    else { return nil }
    if name.isInTrash { return links.count > 1 ? nil : Lineage(at: time, content) }
    // A lineage belongs to all names of a file. But some programs save a new file through a hard link.
    guard attributes.type == .file, links.count <= 1 || Self.areClose(attributes.created, time) else { return nil }
    let isNew: Bool = (file.old?.links.part.count ?? 0) == 0
    // A long upload counts from its beginning.
    if let vacancy = self.vacancies.withLock({ $0.value(for: Location(directory: directory, name: name)) }),
      vacancy.caller == caller, vacancy.file != file.fileID,
      Self.areClose(vacancy.time, time) || isNew && Self.areClose(vacancy.time, attributes.created)
    {
      return vacancy.lineage
    }
    return isNew && links.lineage == 0 ? Lineage(at: time, content) : nil
  }

  private static func areClose(_ one: Int64, _ other: Int64) -> Bool {
    (Int128(one) - Int128(other)).magnitude <= Self.pauseMax
  }
}
