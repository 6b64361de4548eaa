// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
internal import SectorStore
internal import Support

/// Records in a node's directory that a restored store is complete, so that a repeated command only finishes the moves.
///
/// The journal is written after the node's other files, and before any store is moved. It ends when the command has
/// reported its result, or when the node opens a store.
package struct RestoreJournal: Sendable {
  /// A restore whose store is in place.
  package struct Installed: Sendable {
    /// The bytes that the command has saved for its report.
    package let report: Data
    /// The new path of the store that was in the node's directory.
    package let storeSetAside: String?
  }

  private struct Entry: Codable {
    let generation: UInt64
    /// Identifies the restored store, by its random member id.
    let storeHeader: Data
    /// The stores that were set aside before this restore.
    let setAsideStoreNames: [String]
    let report: Data
  }

  static let fileName: String = "restore.json"
  /// A report can name every file of a damaged store.
  private static let byteCountMax: Int = 1 << 30

  private let directory: NodeDirectory
  private var path: String { "\(self.directory.path)/\(Self.fileName)" }

  package init(_ directory: NodeDirectory) { self.directory = directory }

  /// Call it when the store at ``StoreLocation/restoringStorePath`` is complete. Durable when it returns.
  func begin(generation: UInt64, report: Data) throws {
    let location: StoreLocation = self.location(generation)
    let entry: Entry = Entry(
      generation: generation, storeHeader: try Self.header(of: location.restoringStorePath),
      setAsideStoreNames: location.setAsideStoreNames, report: report)
    try OwnerOnlyFiles.write(Array(try JSONEncoder().encode(entry)), to: self.path, through: self.path + ".new")
  }

  /// Locks the directory, and puts the restored store in place. Returns nil if no restore was interrupted that late.
  package func resume() async throws -> Installed? {
    guard OwnerOnlyFiles.exists(self.path) else { return nil }
    return try await ActingUser(owning: self.directory.path).perform {
      try OwnerOnlyFiles.requirePrivate(directory: self.directory.path)
      let lock: Int32 = try OwnerOnlyFiles.lock(directory: self.directory.path)
      defer { OwnerOnlyFiles.unlock(lock) }
      try InPlaceDirectoryCreation.finishInterruptedMoves(in: self.directory)
      return try self.installStore()
    }
  }

  /// Idempotent. The caller must have locked the directory. Returns nil if the operator has deleted the restored store.
  func installStore() throws -> Installed? {
    let bytes: [UInt8] = try OwnerOnlyFiles.read(self.path, limit: Self.byteCountMax)
    guard let entry = try? JSONDecoder().decode(Entry.self, from: Data(bytes)) else {
      throw NodeError.malformed(self.path, why: "it is damaged; delete it, and restore again with --set-aside")
    }
    let location: StoreLocation = self.location(entry.generation)
    func isRestored(_ store: String) throws -> Bool {
      try OwnerOnlyFiles.exists("\(store)/\(SectorStore.headerName)") && Self.header(of: store) == entry.storeHeader
    }
    do {
      try location.finishInterruptedMove()
      if try isRestored(location.restoringStorePath) { try location.makeRestoredStoreIncoming() }
      if try isRestored(location.incomingStorePath) { try location.installIncomingStore() }
    } catch {
      throw NodeError.restoreFailed("\(error); repeat the command to finish the restore")
    }
    guard try isRestored(location.path) else {
      try self.discard()
      return nil
    }
    // The killed command may not have synced its last rename.
    try OwnerOnlyFiles.synchronize(directory: self.directory.path)
    let former: String? = location.setAsideStoreNames.filter {
      $0.contains(".replaced-") && !entry.setAsideStoreNames.contains($0)
    }.max()
    return Installed(report: entry.report, storeSetAside: former.map { "\(self.directory.path)/\($0)" })
  }

  /// The last step of a command. It is not synced, because a kill during that sync would leave nothing to repeat.
  package func end() async throws {
    try await ActingUser(owning: self.directory.path).perform { OwnerOnlyFiles.removeTree(self.path) }
  }

  /// Ends the journal durably. Once a store has served, repeating the command must not pass for a new restore.
  func discard() throws(NodeError) {
    guard OwnerOnlyFiles.exists(self.path) else { return }
    OwnerOnlyFiles.removeTree(self.path)
    try OwnerOnlyFiles.synchronize(directory: self.directory.path)
  }

  private func location(_ generation: UInt64) -> StoreLocation {
    StoreLocation(self.directory.store(generation: generation), files: HostFiles())
  }

  private static func header(of store: String) throws(NodeError) -> Data {
    Data(try OwnerOnlyFiles.read("\(store)/\(SectorStore.headerName)"))
  }
}
