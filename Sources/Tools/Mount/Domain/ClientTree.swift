// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
internal import Trust

/// A domain, accessed through its processes.
///
/// After a lost connection, calls wait for a new one up to the client's timeout.
package struct ClientTree: DomainTree, PreparedFileTree {
  private var client: Client
  private let backgroundWork: BackgroundWork
  package let leases: MountLeases?
  private let content: SharedOwnContent = SharedOwnContent()
  private let closes: PendingCloses<FileID> = PendingCloses()

  package var ownContent: SharedOwnContent? { self.content }

  /// - Parameter leases: nil to ask the domain each time.
  package init(_ client: Client, _ backgroundWork: BackgroundWork, leases: MountLeases? = nil) {
    self.leases = leases
    self.client = client
    self.client.reopensFiles = true
    self.backgroundWork = backgroundWork
  }

  package func describe(_ path: PathAndFileID) async throws -> FileInfo {
    if let leases { return try await leases.describe(path) }
    return try await self.client.at(path).stat(path.description, followsLink: false)
  }

  package func read(_ path: PathAndFileID, count: Int) async throws -> FileBytes {
    try await self.client.at(path).readBytes(path.description, count: count)
  }

  package func list(
    _ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool
  ) async throws -> DirectoryPage {
    if let leases { return try await leases.list(directory, after: cursor, includesInfo: includesInfo) }
    return try await self.client.at(directory).listPage(directory.description, from: cursor, includesInfo: includesInfo)
  }

  private var changes: OwnChanges { OwnChanges(leases: self.leases) }

  private func addName(_ path: PathAndFileID, of file: FileID? = nil, _ change: () async throws -> FileInfo)
    async throws -> FileInfo
  {
    let info: FileInfo = try await self.changes.changeNames(
      path, linking: file, results: { [.named($0)] }, change: change)
    self.content.with { file == nil && info.type != .directory ? $0.recordCreation(info) : $0.recordState(info) }
    return info
  }

  private func client(for request: ProgramRequest) -> Client {
    var client: Client = self.client
    client.origin = self.content.origin(of: request)
    return client
  }

  /// The domain takes a short file for a lock file while it is open, and the mount closes files in the background.
  private func waitForCloses(ifImported file: FileID?) async throws {
    if let file, self.content.with({ $0.isImported(file) }) { try await self.closes.wait(for: file) }
  }

  package func makeDirectory(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    try await self.addName(path) {
      try await self.client.at(path).makeDirectory(path.description, mode: mode, unix: unix)
    }
  }

  package func makeFile(_ path: PathAndFileID, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    try await self.addName(path) { try await self.client.at(path).makeFile(path.description, mode: mode, unix: unix) }
  }

  func reservedIDs(of file: ClientFile) -> [FileID] { file.file.reservedIDs }

  func create(
    _ file: PreparedFile, at path: PathAndFileID, bytes: [UInt8], modified: Timestamp, unix: UnixAttributes?
  ) async throws -> FileInfo {
    var client: Client = self.client
    client.batchesOperations = true
    return try await self.addName(path) {
      try await client.at(path).create(file, at: path.description, bytes: bytes, modified: modified, unix: unix)
    }
  }

  package func makeSymbolicLink(_ path: PathAndFileID, to target: String, unix: UnixAttributes?) async throws
    -> FileInfo
  {
    try await self.addName(path) {
      try await self.client.at(path).makeSymbolicLink(path.description, to: target, unix: unix)
    }
  }

  package func readSymbolicLink(_ path: PathAndFileID) async throws -> String {
    try await self.client.at(path).readSymbolicLink(path.description)
  }

  package func makeLink(_ path: PathAndFileID, to existing: PathAndFileID) async throws -> FileInfo {
    try await self.addName(path, of: existing.knownFile?.file) {
      try await self.client.at(existing, path).makeLink(path.description, to: existing.description)
    }
  }

  // Programs save a new version of a file beside the old one, and then rename it. The new file must get the old one's
  // group and access list.

  package func rename(_ path: PathAndFileID, to newPath: PathAndFileID, replaces: Bool, for request: ProgramRequest)
    async throws
  {
    try await self.waitForCloses(ifImported: request.displaced)
    do {
      let info: FileInfo = try await self.changes.changeNames(path, newPath) {
        [.movedAway($0), .named($0)]
      } change: {
        try await self.client(for: request).at(path, newPath)
          .rename(path.description, to: newPath.description, replaces: replaces, inheriting: .groupAndAccessList)
      }
      self.content.with { $0.recordState(info) }
    } catch let error as BlocktreeError where MountErrno(error).errorNumber == EXDEV {
      try await MoveByCopy(client: self.client, source: path, target: newPath.path).requireHarmless()
      throw error
    }
  }

  package func exchange(_ path: PathAndFileID, with other: PathAndFileID) async throws {
    try await self.changes.changeNames(path, other) {
      []
    } change: {
      _ = try await self.client.at(path, other).exchange(
        path.description, with: other.description, inheriting: .groupAndAccessList)
    }
  }

  package func remove(_ path: PathAndFileID, _ kind: RemovalKind, for request: ProgramRequest) async throws {
    try await self.waitForCloses(ifImported: request.displaced)
    try await self.changes.changeNames(path) {
      [.removed]
    } change: {
      try await self.client(for: request).at(path).remove(path.description, kind)
    }
  }

  package func truncate(_ path: PathAndFileID, to size: UInt64) async throws -> FileInfo {
    let client: Client = self.client(for: ProgramRequest(displaced: path.knownFile?.file))
    let info: FileInfo = try await client.at(path).truncate(path.description, to: size)
    self.content.with { $0.recordChange(info) }
    return info
  }

  package func empty(_ name: PathAndFileID, expecting file: FileID) async throws -> FileInfo {
    try await self.closes.wait(for: file)
    let client: Client = self.client(for: ProgramRequest(displaced: file))
    let info: FileInfo = try await client.at(name).truncate(name.description, to: 0)
    self.content.with { $0.recordChange(info) }
    return info
  }

  package func replaceByEmpty(_ path: PathAndFileID) async throws {
    let attributes = try await self.extendedAttributes(path)
    // Use the path without the file's id, because the name leads to a new file after this write.
    try await self.client.replaceByEmpty(path.description, keptSeconds: SiblingMounts.siblingTrashRetentionSeconds)
    for (name, value) in attributes {
      // Ignore errors: after one, the caller would truncate the former file, which is in the trash now.
      _ = try? await self.client.changeExtendedAttribute(
        name, of: path.description, .set(value), followsLink: false)
    }
  }

  package func setAttributes(_ path: PathAndFileID, _ changes: AttributeChanges) async throws -> FileInfo {
    let info: FileInfo = try await self.changes.changeFile(at: path) {
      try await self.client.at(path).setAttributes(path.description, changes, followsLink: false)
    }
    self.content.with { $0.recordState(info) }
    return info
  }

  package func extendedAttributes(_ path: PathAndFileID) async throws -> [String: [UInt8]] {
    try await self.client.at(path).extendedAttributes(path.description, followsLink: false)
  }

  package func changeExtendedAttribute(
    _ name: String, of path: PathAndFileID, _ change: ExtendedAttributeChange
  ) async throws -> FileInfo {
    try await self.client.at(path).changeExtendedAttribute(name, of: path.description, change, followsLink: false)
  }

  package func filesystemStatus(_ path: PathAndFileID) async throws -> FilesystemStatus {
    try await self.client.at(path).statFilesystem(path.description)
  }

  package func open(_ path: PathAndFileID, writes: Bool, creation: FileCreation?) async throws -> ClientFile {
    func open() async throws -> OpenFile {
      try await self.client(for: ProgramRequest(process: creation?.process)).open(
        path, writes: writes, creating: creation?.mode, unix: creation?.unix,
        isExclusive: creation?.isExclusive ?? false, reservesIDs: creation?.reservesIDs ?? false)
    }
    guard let creation else { return self.wrap(try await open()) }
    let file = try await self.changes.changeNames(
      path, results: { [creation.isExclusive ? .named($0.info) : .opened($0.info)] },
      created: { creation.unix == nil || $0.info.unix != nil ? $0.info : nil }, change: open)
    return self.wrap(file)
  }

  package func reopenWithoutLocks(_ path: PathAndFileID, writes: Bool, after former: ClientFile) async throws
    -> ClientFile
  {
    self.wrap(try await self.client.open(path, writes: writes, after: former.file))
  }

  private func wrap(_ file: OpenFile) -> ClientFile {
    ClientFile(file, self.changes, self.content, self.closes, self.backgroundWork)
  }
}

/// A file that is open at a process.
package final class ClientFile: DomainFile {
  fileprivate let file: OpenFile
  private let changes: OwnChanges
  private let content: SharedOwnContent
  private let closes: PendingCloses<FileID>
  private let backgroundWork: BackgroundWork

  fileprivate init(
    _ file: OpenFile, _ changes: OwnChanges, _ content: SharedOwnContent, _ closes: PendingCloses<FileID>,
    _ backgroundWork: BackgroundWork
  ) {
    self.file = file
    self.changes = changes
    self.content = content
    self.closes = closes
    self.backgroundWork = backgroundWork
    content.with { $0.recordState(file.info) }
  }

  package var infoAtOpening: FileInfo { self.file.info }
  package var isLost: Bool { self.file.isOver }

  private func change(_ body: () async throws -> FileInfo) async throws -> FileInfo {
    self.noteChange(try await self.changes.changeOpenFile(self.file.info.id, body))
  }

  private func noteChange(_ info: FileInfo) -> FileInfo {
    self.content.with { $0.recordChange(info) }
    return info
  }

  package func describe() async throws -> FileInfo { try await self.file.stat() }

  package func read(at offset: UInt64, count: Int, since oldestVersion: UInt64?) async throws -> FileBytes {
    try await self.file.readRecentVersion(at: offset, count: count, since: oldestVersion)
  }

  package func dataOrHoleExtent(at offset: UInt64) async throws -> FileExtent {
    try await self.file.dataOrHole(at: offset)
  }

  package func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes, as change: OpenFileChange,
    after former: OpenFileChange?
  ) async throws -> FileInfo {
    // Such writes can fail as out of order, which must not end the leases. They share one recall.
    if former != nil {
      return self.noteChange(
        try await self.file.write(bytes, at: offset, setting: attributes, as: change, after: former))
    }
    return try await self.change { try await self.file.write(bytes, at: offset, setting: attributes, as: change) }
  }

  package func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    let origin: RequestOrigin = self.content.origin(of: ProgramRequest(displaced: self.file.info.id))
    return try await self.change { try await self.file.truncate(to: size, as: change, for: origin) }
  }

  package func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    try await self.change { try await self.file.enlarge(to: size, as: change) }
  }

  package func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo {
    try await self.change { try await self.file.setAttributes(changes, as: change) }
  }

  package func extendedAttributes() async throws -> [String: [UInt8]] { try await self.file.extendedAttributes() }

  package func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo {
    self.noteChange(try await self.file.changeExtendedAttribute(name, attribute, as: change))
  }

  package func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws {
    _ = try await self.file.lock(kind, range, patience: waits ? nil : .zero)
  }

  package func takeOverLock(_ kind: FileLockKind, _ range: Range<UInt64>, after former: ClientFile) async throws {
    try await self.file.takeOverLock(kind, range, after: former.file)
  }

  package func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock? {
    try await self.file.lock(against: kind, range)
  }

  package func unlock(_ range: Range<UInt64>) async throws { try await self.file.unlock(range) }

  /// Closes the file in the background.
  package func close() {
    let id: FileID = self.file.info.id
    self.closes.begin(id)
    self.backgroundWork.start {
      await self.file.close()
      self.closes.end(id)
    }
  }
}
