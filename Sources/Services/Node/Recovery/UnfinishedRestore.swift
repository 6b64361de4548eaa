// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
private import Glibc
internal import SectorStore
internal import Support

/// The folder in which a restore builds its store. Decides what an interrupted restore leaves for the next one.
struct UnfinishedRestore: Sendable {
  let path: String

  /// The folder's name in a new node's directory. Only the root cluster is restored into one.
  static let nameInNewDirectory: String = "generation-1.restoring"
  /// A failed restore with less data leaves nothing behind.
  private static let keptByteCountMin: UInt64 = 16 << 20

  var exists: Bool { OwnerOnlyFiles.exists(self.path) }

  /// Why a directory that is missing or empty cannot be used as a node.
  static func error(forMissingNodeAt directory: String) -> NodeError {
    if access(directory, X_OK) != 0, errno == EACCES { return .foreignOwner(directory) }
    if OwnerOnlyFiles.exists("\(directory)/\(RestoreJournal.fileName)") { return .unfinishedRestore(directory) }
    return [OwnerOnlyFiles.incompletePath(beside: directory), "\(directory)/\(InPlaceDirectoryCreation.temporaryName)"]
      .first { OwnerOnlyFiles.exists("\($0)/\(self.nameInNewDirectory)") }.map { .unfinishedRestore($0) }
      ?? .notANode(directory)
  }

  /// Undoes the steps that followed the import, because the operator's options and the node's keys may differ now.
  func returnToImport() throws(StoreError) {
    guard self.exists, try !ImportSavepoint(in: self.path).rollBack(), SectorStore.exists(at: self.path) else { return }
    self.remove()
  }

  func remove() {
    // Remove the index first, so that no import continues with a part of its data files.
    try? ImportSavepoint(in: self.path).remove()
    OwnerOnlyFiles.removeTree(self.path + "/index.sqlite")
    OwnerOnlyFiles.removeTree(self.path)
  }

  /// Call it after a failure. Returns whether the folder stays.
  func keepIfWorthwhile() -> Bool {
    try? self.returnToImport()
    guard self.exists else { return false }
    // If the size is unknown, for example on a full disk, the import may be large.
    let size: UInt64 = (try? StoreFromSnapshotBuilder.importedByteCount(at: self.path)) ?? .max
    if size < Self.keptByteCountMin { self.remove() }
    return self.exists
  }

  /// Whether the data that was imported before an error may be wrong. A backup's disk that fails or is unplugged is no
  /// reason to think so.
  static func isDoubtful(after error: any Error) -> Bool {
    switch error {
    case SnapshotImportError.invalid, SnapshotImportError.store(.damaged), StoreError.damaged: return true
    case let error as BlocktreeError where error.reason == .backupDamaged:
      let fault: BackupFault? = error.metadata["fault"].flatMap(BackupFault.init(rawValue:))
      return fault != .truncated && fault != .checksumWrong
    default: return false
    }
  }
}
