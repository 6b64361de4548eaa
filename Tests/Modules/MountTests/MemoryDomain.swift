// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Trust

@testable import BlocktreeClient
@testable import Mount

/// A path, with or without a known file id.
protocol MemoryPlace {
  var place: PathAndFileID { get }
}

extension PathAndFileID: MemoryPlace {
  var place: PathAndFileID { self }
}

extension TreePath: MemoryPlace {
  var place: PathAndFileID { PathAndFileID(self) }
}

/// A domain in memory that behaves like the filesystem service. Tests call the same methods to make changes from other
/// machines.
final class MemoryDomain: PreparedFileTree {
  typealias File = MemoryFile

  final class Inode: Sendable {
    struct State {
      var info: FileInfo
      var bytes: [UInt8] = []
      var target = ""
      var extendedAttributes: [String: [UInt8]] = [:]
      var locks: [(file: ObjectIdentifier, range: Range<UInt64>, kind: FileLockKind)] = []
      /// The changes made while the file was open.
      var changes: [OpenFileChange] = []
      /// The directory's entries in the order of creation.
      var entries: [(name: PathComponent, order: Int, inode: Inode)] = []
    }

    let state: Mutex<State>

    init(_ info: FileInfo) { self.state = Mutex(State(info: info)) }

    var info: FileInfo {
      var (info, entries) = self.state.withLock { ($0.info, $0.entries) }
      if info.type == .directory { info.directoryCount = UInt32(entries.count { $0.inode.info.type == .directory }) }
      return info
    }
  }

  static let owner = "/people/ann"
  /// Number of entries on a page of a listing.
  static let pageSize = 3

  private let root = Inode(MemoryDomain.info(1, .directory, 0o755))
  private let lastNumber = Mutex(1)
  /// The names of all called methods.
  private let asked = Mutex<[String]>([])
  private let failures = Mutex<[String: [BlocktreeError]]>([:])
  /// Held calls, by method.
  private let held = Mutex<[String: [CheckedContinuation<Void, Never>]]>([:])
  private let holding = Mutex<Set<String>>([])
  private let lostAnswers = Mutex<[String]>([])
  private let openFiles = Mutex<[ObjectIdentifier: MemoryFile]>([:])
  /// Whether files learn at once that their processes are gone, and not only when they are used.
  let reportsLostFiles = Mutex(false)
  /// Files whose processes are gone. They keep their locks until another opening takes those over.
  private let lostFiles = Mutex<[ObjectIdentifier: MemoryFile]>([:])

  // MARK: Control by tests

  /// The free space.
  let status = Mutex(
    FilesystemStatus(
      totalByteCount: 1 << 40, usedByteCount: 0, freeByteCount: 1 << 40, inodeCount: 2, freeInodeCount: 7,
      sectorSize: 4_096, generation: 1))
  /// The number of files with content that the mounted directory may have. Each takes one large sector.
  let quota = Mutex<Int?>(nil)
  static let quotaSectorSize = 4 << 20
  private var filledFileCount: Int { self.root.state.withLock { $0.entries }.count { $0.inode.info.size > 0 } }

  /// Writes of these bytes fail with ENOSPC.
  let refusedContents = Mutex<Set<[UInt8]>>([])
  /// Whether listings lack descriptions, as if the files' cluster were down.
  let omitsInfo = Mutex(false)
  /// Whether `read` is refused, as after a change of a directory above.
  let refusesReads = Mutex(false)

  fileprivate func requireRoom(for bytes: [UInt8], in file: Inode? = nil) throws {
    if !bytes.isEmpty, file?.info.size ?? 0 == 0, self.filledFileCount >= self.quota.withLock({ $0 }) ?? .max {
      throw Self.error(.resourceExhausted, .noSpace)
    }
    if self.refusedContents.withLock({ $0.contains(bytes) }) { throw Self.error(.resourceExhausted, .noSpace) }
  }

  /// Without answers, and without the requests for free space, which depend on the time.
  var calls: [String] { self.asked.withLock { $0 }.filter { $0 != "room" && !$0.hasSuffix(".answer") } }
  var openCount: Int { self.openFiles.withLock { $0.count } }

  func count(_ method: String) -> Int { self.asked.withLock { $0.count { $0 == method } } }

  /// Makes the next call of a method fail.
  func fail(_ method: String, _ error: BlocktreeError) {
    self.failures.withLock { $0[method, default: []].append(error) }
  }

  /// Holds calls of a method until ``release(_:)``.
  func hold(_ method: String) { _ = self.holding.withLock { $0.insert(method) } }

  func release(_ method: String) {
    _ = self.holding.withLock { $0.remove(method) }
    for waiter in self.held.withLock({ $0.removeValue(forKey: method) }) ?? [] { waiter.resume() }
  }

  /// Makes the next call of a method succeed, but lose its answer together with the process.
  func loseAnswer(of method: String) { self.lostAnswers.withLock { $0.append(method) } }

  fileprivate func answer(_ method: String) throws {
    let isLost = self.lostAnswers.withLock { methods in
      guard let index = methods.firstIndex(of: method) else { return false }
      methods.remove(at: index)
      return true
    }
    guard isLost else { return }
    self.loseOpenFiles()
    throw BlocktreeError(code: .unavailable, message: "Stream unexpectedly closed.")
  }

  func heldCount(_ method: String) -> Int { self.held.withLock { $0[method]?.count ?? 0 } }

  /// Ends all processes with open files, which loses the openings.
  func loseOpenFiles() {
    let lost = self.openFiles.withLock { files in
      defer { files = [:] }
      return files
    }
    self.lostFiles.withLock { $0.merge(lost) { first, _ in first } }
  }

  /// Releases all locks of a file, as if its process had been gone for too long.
  func loseLocks(of path: String) throws {
    try self.find(TreePath(parsing: path)).state.withLock { $0.locks = [] }
    self.loseOpenFiles()
  }

  func content(_ path: String) throws -> [UInt8] { try self.find(TreePath(parsing: path)).state.withLock { $0.bytes } }

  func info(_ path: String) throws -> FileInfo { try self.find(TreePath(parsing: path)).info }

  /// Changes the file information that the service returns.
  func edit(_ path: String, _ body: (inout FileInfo) -> Void) throws {
    try self.find(TreePath(parsing: path)).state.withLock { body(&$0.info) }
  }

  func enter(_ method: String) async throws {
    self.asked.withLock { $0.append(method) }
    await self.pass(method)
    let failure = self.failures.withLock { failures in
      failures[method]?.isEmpty == false ? failures[method]?.removeFirst() : nil
    }
    if let failure { throw failure }
  }

  private func pass(_ method: String) async {
    if self.holding.withLock({ $0.contains(method) }) {
      await withCheckedContinuation { waiter in self.held.withLock { $0[method, default: []].append(waiter) } }
    }
  }

  static func error(_ code: BlocktreeError.Code, _ reason: BlocktreeError.Reason) -> BlocktreeError {
    BlocktreeError(code: code, reason: reason, message: "for a test")
  }

  static let notFound = MemoryDomain.error(.notFound, .notFound)

  // MARK: Inodes

  private static func info(_ number: Int, _ type: FileType, _ mode: FileMode) -> FileInfo {
    let time = Timestamp(nanoseconds: Int64(number))
    return FileInfo(
      id: FileID(generation: 1, inode: UInt64(number)), type: type, size: 0, version: 1, linkCount: 1, mode: mode,
      owner: self.owner, group: self.owner, access: [], modified: time, changed: time, accessed: time, created: time,
      storedByteCount: 0)
  }

  private func find(_ path: some MemoryPlace) throws -> Inode {
    let place = path.place
    guard let known = place.knownFile else {
      return try place.path.components.reduce(self.root) { try Self.find($1, in: $0) }
    }
    guard let inode = Self.find(known.file, below: self.root) else { throw Self.notFound }
    return try known.name.map { try Self.find($0, in: inode) } ?? inode
  }

  private static func find(_ name: PathComponent, in directory: Inode) throws -> Inode {
    guard directory.info.type == .directory else { throw Self.error(.failedPrecondition, .notDirectory) }
    guard let next = directory.state.withLock({ state in state.entries.first { $0.name == name }?.inode }) else {
      throw Self.notFound
    }
    return next
  }

  private static func find(_ file: FileID, below directory: Inode) -> Inode? {
    if directory.info.id == file { return directory }
    return directory.state.withLock { $0.entries }.lazy.compactMap { Self.find(file, below: $0.inode) }.first
  }

  private func place(_ path: some MemoryPlace) throws -> (directory: Inode, name: PathComponent) {
    let place = path.place
    if let known = place.knownFile, let name = known.name {
      return (try self.find(PathAndFileID(place.path, .init(known.file))), name)
    }
    guard let parent = place.path.parent, let name = place.path.last else {
      throw Self.error(.invalidArgument, .invalidRequest)
    }
    return (try self.find(PathAndFileID(parent, place.knownFile, isLost: place.hasStalePath)), name)
  }

  private func next() -> Int {
    self.lastNumber.withLock { number in
      number += 1
      return number
    }
  }

  private func add(_ inode: Inode, at path: some MemoryPlace) throws -> FileInfo {
    let (directory, name) = try self.place(path)
    let order = self.next()
    let isNew = directory.state.withLock { state in
      guard !state.entries.contains(where: { $0.name == name }) else { return false }
      state.entries.append((name, order, inode))
      return true
    }
    guard isNew else { throw Self.error(.alreadyExists, .alreadyExists) }
    return inode.info
  }

  private func make(
    _ type: FileType, _ mode: FileMode, _ unix: UnixAttributes?, at path: some MemoryPlace, target: String = ""
  ) throws -> FileInfo {
    let inode = Inode(Self.info(self.next(), type, mode))
    let group = try self.place(path).directory.info.group
    inode.state.withLock { state in
      state.info.group = group
      state.target = target
      state.info.size = UInt64(target.utf8.count)
      state.info.unix = unix
    }
    return try self.add(inode, at: path)
  }

  // MARK: The service

  func describe(_ path: some MemoryPlace) async throws -> FileInfo {
    try await self.enter("describe")
    return try self.find(path).info
  }

  func read(_ path: some MemoryPlace, count: Int) async throws -> FileBytes {
    try await self.enter("read")
    let inode = try self.find(path)
    guard inode.info.mode.rawValue & 0o400 != 0, !self.refusesReads.withLock({ $0 }) else {
      throw Self.error(.permissionDenied, .permissionDenied)
    }
    return inode.read(at: 0, count: count)
  }

  func list(_ directory: some MemoryPlace, after cursor: [UInt8]?, includesInfo: Bool) async throws -> DirectoryPage {
    try await self.enter("list")
    let entries = try self.find(directory).state.withLock { $0.entries }
    let last = cursor.flatMap { Int(String(decoding: $0, as: UTF8.self)) } ?? 0
    let rest = entries.filter { $0.order > last }
    let page = rest.prefix(Self.pageSize)
    return DirectoryPage(
      entries: page.map { entry in
        let info = entry.inode.info
        return DirectoryEntry(
          name: entry.name.description, id: info.id, type: info.type,
          info: includesInfo && !self.omitsInfo.withLock({ $0 }) ? info : nil)
      }, nextCursor: rest.count > page.count ? page.last.map { Array("\($0.order)".utf8) } : nil)
  }

  func makeDirectory(_ path: some MemoryPlace, mode: FileMode, unix: UnixAttributes? = nil) async throws -> FileInfo {
    try await self.enter("makeDirectory")
    return try self.make(.directory, mode, unix, at: path)
  }

  func makeFile(_ path: some MemoryPlace, mode: FileMode, unix: UnixAttributes? = nil) async throws -> FileInfo {
    try await self.enter("makeFile")
    return try self.make(.file, mode, unix, at: path)
  }

  func create(
    _ file: PreparedFile, at path: PathAndFileID, bytes: [UInt8], modified: Timestamp, unix: UnixAttributes?
  ) async throws -> FileInfo {
    try await self.enter("create")
    try self.requireRoom(for: bytes)
    let inode = Inode(Self.info(Int(file.id.inode), .file, file.mode))
    _ = try inode.write(bytes, at: 0, setting: WrittenAttributes(modified: modified))
    let info = try self.add(inode, at: path)
    try self.answer("create")
    return info
  }

  func reservedIDs(of file: MemoryFile) -> [FileID] {
    (0..<8).map { _ in FileID(generation: 1, inode: UInt64(self.next())) }
  }

  func makeSymbolicLink(
    _ path: some MemoryPlace, to target: String, unix: UnixAttributes? = nil
  ) async throws -> FileInfo {
    try await self.enter("makeSymbolicLink")
    return try self.make(.symbolicLink, 0o777, unix, at: path, target: target)
  }

  func readSymbolicLink(_ path: some MemoryPlace) async throws -> String {
    try await self.enter("readSymbolicLink")
    return try self.find(path).state.withLock { $0.target }
  }

  func makeLink(_ path: some MemoryPlace, to existing: some MemoryPlace) async throws -> FileInfo {
    try await self.enter("makeLink")
    let inode = try self.find(existing)
    _ = try self.add(inode, at: path)
    return inode.state.withLock { state in
      state.info.linkCount += 1
      return state.info
    }
  }

  func rename(_ path: some MemoryPlace, to newPath: some MemoryPlace, replaces: Bool, for _: ProgramRequest = .init())
    async throws
  {
    try await self.enter("rename")
    let inode = try self.find(path)
    if (try? self.find(newPath)) != nil {
      guard replaces else { throw Self.error(.alreadyExists, .alreadyExists) }
      try self.drop(newPath)
    }
    _ = try self.add(inode, at: newPath)
    let (directory, name) = try self.place(path)
    directory.state.withLock { state in state.entries.removeAll { $0.name == name } }
    // The rename is done, but its answer may be held.
    await self.pass("rename.answer")
  }

  func exchange(_ path: some MemoryPlace, with other: some MemoryPlace) async throws {
    try await self.enter("exchange")
    let inodes = (try self.find(path), try self.find(other))
    for (path, inode) in [(path.place, inodes.1), (other.place, inodes.0)] {
      let (directory, name) = try self.place(path)
      directory.state.withLock { state in
        guard let index = state.entries.firstIndex(where: { $0.name == name }) else { return }
        state.entries[index].inode = inode
      }
    }
  }

  func remove(_ path: some MemoryPlace, _ kind: RemovalKind, for _: ProgramRequest = .init()) async throws {
    try await self.enter("remove")
    let inode = try self.find(path)
    if kind == .directory {
      guard inode.info.type == .directory else { throw Self.error(.failedPrecondition, .notDirectory) }
      guard inode.state.withLock({ $0.entries.isEmpty }) else { throw Self.error(.failedPrecondition, .notEmpty) }
    } else if inode.info.type == .directory {
      throw Self.error(.failedPrecondition, .isDirectory)
    }
    try self.drop(path)
  }

  private func drop(_ path: some MemoryPlace) throws {
    let inode = try self.find(path)
    let (directory, name) = try self.place(path)
    directory.state.withLock { state in state.entries.removeAll { $0.name == name } }
    inode.state.withLock { $0.info.linkCount -= 1 }
  }

  func truncate(_ path: some MemoryPlace, to size: UInt64) async throws -> FileInfo {
    try await self.enter("truncate")
    return try self.find(path).resize(to: size)
  }

  func replaceByEmpty(_ path: some MemoryPlace) async throws { _ = try await self.truncate(path, to: 0) }

  func setAttributes(_ path: some MemoryPlace, _ changes: AttributeChanges) async throws -> FileInfo {
    try await self.enter("setAttributes")
    return try self.find(path).set(changes)
  }

  func extendedAttributes(_ path: some MemoryPlace) async throws -> [String: [UInt8]] {
    try await self.enter("extendedAttributes")
    return try self.find(path).extendedAttributes()
  }

  func changeExtendedAttribute(
    _ name: String, of path: some MemoryPlace, _ change: ExtendedAttributeChange
  ) async throws -> FileInfo {
    try await self.enter("changeExtendedAttribute")
    return try self.find(path).change(name, change)
  }

  func filesystemStatus(_ path: some MemoryPlace) async throws -> FilesystemStatus {
    try await self.enter("room")
    var status = self.status.withLock { $0 }
    guard let quota = self.quota.withLock({ $0 }) else { return status }
    status.sectorSize = Self.quotaSectorSize
    status.limits = [
      SpaceLimit(
        .directory("/"), byteCountMax: UInt64(quota * status.sectorSize),
        usedByteCount: UInt64(self.filledFileCount * status.sectorSize))
    ]
    return status
  }

  func open(_ path: some MemoryPlace, writes: Bool, creation: FileCreation?) async throws -> MemoryFile {
    try await self.enter("open")
    var isNew = false
    if let creation, creation.isExclusive || (try? self.find(path)) == nil {
      _ = try self.make(.file, creation.mode, creation.unix, at: path)
      isNew = true
    }
    let inode = try self.find(path)
    // The caller owns every file.
    let mode = inode.info.mode.rawValue
    guard isNew || mode & (writes ? 0o200 : 0o400) != 0 else {
      throw Self.error(.permissionDenied, .permissionDenied)
    }
    let file = MemoryFile(self, inode, writes: writes)
    self.openFiles.withLock { $0[ObjectIdentifier(file)] = file }
    return file
  }

  /// Reopens a file without checking its current mode.
  func reopenWithoutLocks(_ path: PathAndFileID, writes: Bool, after former: MemoryFile) async throws -> MemoryFile {
    try await self.enter("open")
    let file = MemoryFile(self, try self.find(path), writes: writes)
    self.openFiles.withLock { $0[ObjectIdentifier(file)] = file }
    return file
  }

  fileprivate func enter(_ method: String, _ file: MemoryFile) async throws {
    try await self.enter(method)
    guard self.openFiles.withLock({ $0[ObjectIdentifier(file)] != nil }) else {
      throw Self.error(.notFound, .noSuchActor)
    }
  }

  fileprivate func isKnownAsLost(_ file: MemoryFile) -> Bool {
    self.reportsLostFiles.withLock { $0 } && self.lostFiles.withLock { $0[ObjectIdentifier(file)] != nil }
  }

  fileprivate func close(_ file: MemoryFile) { self.openFiles.withLock { $0[ObjectIdentifier(file)] = nil } }

  fileprivate func hasLocks(_ file: ObjectIdentifier) -> Bool {
    self.openFiles.withLock { $0[file] != nil } || self.lostFiles.withLock { $0[file] != nil }
  }
}

extension MemoryDomain.Inode {
  func read(at offset: UInt64, count: Int) -> FileBytes {
    self.state.withLock { state in
      FileBytes(info: state.info, bytes: Array(state.bytes.dropFirst(Int(offset)).prefix(count)))
    }
  }

  /// Returns the stretch at an offset. Sectors of zeros are holes if the file information counts any. Each answer
  /// covers a few sectors.
  func stretch(at offset: UInt64) -> FileExtent {
    self.state.withLock { state in
      let (size, info, bytes) = (4_096, state.info, state.bytes)
      guard offset < info.size, info.holeByteCount > 0 else { return FileExtent(dataOf: info) }
      func isHole(_ index: Int) -> Bool { bytes.dropFirst(index * size).prefix(size).allSatisfy { $0 == 0 } }
      let (first, count) = (Int(offset) / size, (bytes.count + size - 1) / size)
      let looked = min(first + 3, count)
      let end = (first..<looked).first { isHole($0) != isHole(first) } ?? looked
      return FileExtent(
        info: info, isHole: isHole(first), end: min(UInt64(end * size), info.size),
        mayGoOn: end == looked && end < count)
    }
  }

  /// Maximum number of bytes of an attribute's value.
  static let valueByteCountMax = 16_384

  func extendedAttributes() throws -> [String: [UInt8]] {
    guard self.info.type != .symbolicLink else { throw MemoryDomain.error(.failedPrecondition, .wrongType) }
    return self.state.withLock { $0.extendedAttributes }
  }

  func change(_ name: String, _ change: ExtendedAttributeChange) throws -> FileInfo {
    try self.state.withLock { state in
      let isPresent = state.extendedAttributes[name] != nil
      switch change {
      case .create where isPresent: throw MemoryDomain.error(.alreadyExists, .alreadyExists)
      case .replace where !isPresent, .remove where !isPresent: throw MemoryDomain.error(.notFound, .noSuchAttribute)
      case .set(let value), .create(let value), .replace(let value):
        guard value.count <= Self.valueByteCountMax else { throw MemoryDomain.error(.invalidArgument, .tooLarge) }
        state.extendedAttributes[name] = value
      case .remove: state.extendedAttributes[name] = nil
      }
      return state.info
    }
  }

  private static func unix(_ present: UnixAttributes?, after changes: AttributeChanges) -> UnixAttributes? {
    guard present != nil || changes.unix != nil else { return nil }
    var kept = present ?? UnixAttributes()
    if changes.clearsSetID { kept.mode = kept.mode?.withoutEffectiveSetID }
    kept.uid = changes.unix?.uid ?? kept.uid
    kept.gid = changes.unix?.gid ?? kept.gid
    kept.mode = changes.unix?.mode ?? kept.mode
    return kept
  }

  func set(_ changes: AttributeChanges) -> FileInfo {
    self.state.withLock { state in
      if let mode = changes.mode { state.info.mode = mode }
      if let group = changes.group { state.info.group = group }
      if let access = changes.access { state.info.access = access }
      if let modified = changes.modified { state.info.modified = modified }
      state.info.unix = Self.unix(state.info.unix, after: changes)
      if let accessed = changes.accessed { state.info.accessed = accessed }
      state.info.version += 1
      return state.info
    }
  }

  /// - Parameter offset: Nil appends to the file.
  func write(_ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes) throws -> FileInfo {
    try self.state.withLock { state in
      let isOwn = state.info.owner == MemoryDomain.owner
      guard isOwn || attributes.mode == nil else { throw MemoryDomain.error(.permissionDenied, .permissionDenied) }
      if let mode = attributes.mode { state.info.mode = mode }
      if isOwn, attributes.clearsSetID {
        state.info.mode = state.info.mode.withoutEffectiveSetID
        if let kept = state.info.unix?.mode { state.info.unix?.mode = kept.withoutEffectiveSetID }
      }
      if let accessed = attributes.accessed { state.info.accessed = accessed }
      state.info.modified = attributes.modified ?? .now
      let start = offset.map { Int($0) } ?? state.bytes.count
      if state.bytes.count < start { state.bytes += [UInt8](repeating: 0, count: start - state.bytes.count) }
      state.bytes.replaceSubrange(start..<min(start + bytes.count, state.bytes.count), with: bytes)
      state.info.size = UInt64(state.bytes.count)
      state.info.version += 1
      return state.info
    }
  }

  func resize(to size: UInt64) -> FileInfo {
    self.state.withLock { state in
      let size = Int(size)
      state.bytes = Array(state.bytes.prefix(size)) + [UInt8](repeating: 0, count: max(0, size - state.bytes.count))
      state.info.size = UInt64(size)
      state.info.version += 1
      return state.info
    }
  }
}

/// An open file. It stays usable with its original rights after it was renamed or removed.
final class MemoryFile: DomainFile {
  let infoAtOpening: FileInfo
  private let tree: MemoryDomain
  private let inode: MemoryDomain.Inode
  private let writes: Bool
  /// Nil while a write is pending, and after a failed one.
  private let lastWrite = Mutex<OpenFileChange?>(nil)
  /// The openings that have tried to take over this one's locks.
  private let successors = Mutex<[MemoryFile]>([])

  init(_ tree: MemoryDomain, _ inode: MemoryDomain.Inode, writes: Bool) {
    self.infoAtOpening = inode.info
    self.tree = tree
    self.inode = inode
    self.writes = writes
  }

  var isLost: Bool { self.tree.isKnownAsLost(self) }

  func describe() async throws -> FileInfo {
    try await self.tree.enter("file.describe", self)
    return self.inode.info
  }

  func read(at offset: UInt64, count: Int, since version: UInt64?) async throws -> FileBytes {
    try await self.tree.enter("file.read", self)
    return self.inode.read(at: offset, count: count)
  }

  func dataOrHoleExtent(at offset: UInt64) async throws -> FileExtent {
    try await self.tree.enter("file.stretch", self)
    return self.inode.stretch(at: offset)
  }

  /// Applies a change once, even if it is repeated. The answer may be lost.
  private func change(
    _ method: String, _ change: OpenFileChange, _ body: (MemoryDomain.Inode) throws -> FileInfo
  ) async throws -> FileInfo {
    try await self.tree.enter(method, self)
    let isNew = self.inode.state.withLock { state in
      guard !state.changes.contains(where: { $0 === change }) else { return false }
      state.changes.append(change)
      return true
    }
    let info: FileInfo
    do { info = isNew ? try body(self.inode) : self.inode.info } catch {
      self.inode.state.withLock { $0.changes.removeAll { $0 === change } }
      throw error
    }
    try self.tree.answer(method)
    return info
  }

  func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes, as change: OpenFileChange,
    after former: OpenFileChange?
  ) async throws -> FileInfo {
    try self.requireWriting()
    if let former, self.lastWrite.withLock({ $0 !== former }) {
      throw MemoryDomain.error(.failedPrecondition, .outOfOrder)
    }
    self.lastWrite.withLock { $0 = nil }
    let info = try await self.change("file.write", change) {
      try self.tree.requireRoom(for: bytes, in: $0)
      return try $0.write(bytes, at: offset, setting: attributes)
    }
    self.lastWrite.withLock { $0 = change }
    return info
  }

  func write(_ bytes: [UInt8], at offset: UInt64?) async throws -> FileInfo {
    try await self.write(bytes, at: offset, setting: WrittenAttributes(), as: OpenFileChange(), after: nil)
  }

  private func requireWriting() throws {
    guard self.writes else { throw MemoryDomain.error(.permissionDenied, .permissionDenied) }
  }

  func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    try self.requireWriting()
    return try await self.change("file.truncate", change) { $0.resize(to: size) }
  }

  func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    try self.requireWriting()
    return try await self.change("file.enlarge", change) { $0.info.size < size ? $0.resize(to: size) : $0.info }
  }

  func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo {
    try await self.change("file.setAttributes", change) { $0.set(changes) }
  }

  func extendedAttributes() async throws -> [String: [UInt8]] {
    try await self.tree.enter("file.extendedAttributes", self)
    return try self.inode.extendedAttributes()
  }

  func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo {
    try await self.change("file.changeExtendedAttribute", change) { try $0.change(name, attribute) }
  }

  func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws {
    try await self.tree.enter("file.lock", self)
    if kind == .exclusive, range != OpenFile.wholeFile { try self.requireWriting() }
    let file = ObjectIdentifier(self)
    while true {
      let isFree = self.inode.state.withLock { state in
        // A closed file has no locks any more.
        state.locks.removeAll { !self.tree.hasLocks($0.file) }
        let isFree = !state.locks.contains { lock in
          lock.file != file && lock.range.overlaps(range) && (lock.kind == .exclusive || kind == .exclusive)
        }
        if isFree {
          state.free(range, of: file)
          state.locks.append((file, range, kind))
        }
        return isFree
      }
      if isFree { return try self.tree.answer("file.lock") }
      guard waits else { throw MemoryDomain.error(.failedPrecondition, .locked) }
      try await Task.sleep(for: .milliseconds(2))
    }
  }

  func takeOverLock(_ kind: FileLockKind, _ range: Range<UInt64>, after former: MemoryFile) async throws {
    try await self.tree.enter("file.takeLock", self)
    let file = ObjectIdentifier(self)
    let candidates = former.successors.withLock { successors in
      defer { successors.append(self) }
      return ([former] + successors).map { ObjectIdentifier($0) }
    }
    try self.inode.state.withLock { state in
      if !state.locks.contains(where: { $0.file == file }) {
        guard let lost = state.locks.first(where: { candidates.contains($0.file) })?.file else {
          throw MemoryDomain.error(.failedPrecondition, .fenced)
        }
        for index in state.locks.indices where state.locks[index].file == lost { state.locks[index].file = file }
      }
      state.free(range, of: file)
      state.locks.append((file, range, kind))
    }
    try await self.tree.enter("file.takeLock.answer")
  }

  func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock? {
    try await self.tree.enter("file.findLock", self)
    let file = ObjectIdentifier(self)
    return self.inode.state.withLock { state in
      state.locks.first { lock in
        lock.file != file && self.tree.hasLocks(lock.file) && lock.range.overlaps(range)
          && (lock.kind == .exclusive || kind == .exclusive)
      }.map { FoundFileLock(kind: $0.kind, range: $0.range, owner: MemoryDomain.owner) }
    }
  }

  func unlock(_ range: Range<UInt64>) async throws {
    try await self.tree.enter("file.unlock", self)
    try Task.checkCancellation()
    self.inode.state.withLock { $0.free(range, of: ObjectIdentifier(self)) }
    try self.tree.answer("file.unlock")
    try await self.tree.enter("file.unlock.answer")
  }

  func close() async { self.tree.close(self) }
}

extension MemoryDomain.Inode.State {
  fileprivate mutating func free(_ range: Range<UInt64>, of file: ObjectIdentifier) {
    self.locks = self.locks.flatMap { lock in
      guard lock.file == file, lock.range.overlaps(range) else { return [lock] }
      let parts =
        [lock.range.lowerBound..<max(range.lowerBound, lock.range.lowerBound)]
        + [min(range.upperBound, lock.range.upperBound)..<lock.range.upperBound]
      return parts.filter { !$0.isEmpty }.map { (file, $0, lock.kind) }
    }
  }
}
