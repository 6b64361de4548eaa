// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
internal import Trust

/// The names and attributes that the kernel may use without asking, and the requests that lock their directories.
struct KernelCacheLedger: Sendable {
  /// The kernel's cache does not count the time in which the machine sleeps.
  typealias Instant = SuspendingClock.Instant
  typealias EntryName = NodeTable.EntryName

  struct Attributes: Sendable {
    let node: FUSENode
    /// The directory whose lease covers them.
    let directory: FileID
    /// Whether a program had the file open, so that a read may be waiting for these attributes.
    let isOpen: Bool
    let givenAt: Instant
    let expiry: Instant
  }

  struct Name: Hashable, Sendable {
    let file: FileID
    var place: EntryName
    /// Whether this is the only name of a file that is not a directory.
    let isSoleFileName: Bool
    /// Increases with each name that the kernel is given.
    let number: UInt64
    let givenAt: Instant
    let expiry: Instant
  }

  private struct LockingRequest {
    let directories: (FUSENode, FUSENode)
    let isRename: Bool
  }

  private var attributes: [FileID: Attributes] = [:]
  private var names: [FileID: [Name]] = [:]
  private var requests: [UInt64: LockingRequest] = [:]
  private var renameCount = 0
  private(set) var lastNameNumber: UInt64 = 0

  // MARK: Attributes

  mutating func add(_ attributes: Attributes, of file: FileID) { self.attributes[file] = attributes }

  func attributes(of file: FileID, at now: Instant) -> [FileID: Attributes] {
    self.attributes[file].flatMap { $0.expiry > now ? [file: $0] : nil } ?? [:]
  }

  /// - Parameter directories: nil for all.
  func attributes(in directories: Set<FileID>?, at now: Instant) -> [FileID: Attributes] {
    self.attributes.filter { $0.value.expiry > now && directories?.contains($0.value.directory) ?? true }
  }

  mutating func removeAttributes(of file: FileID, givenAt: Instant) {
    if self.attributes[file]?.givenAt == givenAt { self.attributes[file] = nil }
  }

  // MARK: Names

  /// Notes that the kernel is given a name. Returns false if it must not cache the name, because a rename may be moving
  /// it.
  mutating func addName(of info: some NamedFile, at place: EntryName, until expiry: Instant, now: Instant) -> Bool {
    if self.renameCount > 0, self.requests.values.contains(where: { $0.isRename && Self.locks($0, place.directory) }) {
      return false
    }
    self.lastNameNumber += 1
    self.put(
      Name(
        file: info.id, place: place, isSoleFileName: info.type != .directory && info.linkCount == 1,
        number: self.lastNameNumber, givenAt: now, expiry: expiry))
    return true
  }

  private mutating func put(_ name: Name) {
    self.names[name.file]?.removeAll { $0.place == name.place }
    self.names[name.file, default: []].append(name)
  }

  /// - Parameter file: nil for all.
  func names(of file: FileID?, upTo number: UInt64, at now: Instant) -> [Name] {
    let all = file.map { self.names[$0] ?? [] } ?? self.names.values.flatMap(\.self)
    return all.filter { $0.number <= number && $0.expiry > now }
  }

  func lastGivenAt(nameOf file: FileID) -> Instant? { self.names[file]?.last?.givenAt }

  /// Notes that the kernel may move a cached name to another place, which it does after a rename.
  mutating func copy(_ name: Name, to place: EntryName) {
    var name = name
    name.place = place
    self.put(name)
  }

  mutating func remove(_ name: Name) {
    self.names[name.file]?.removeAll { $0 == name }
    if self.names[name.file]?.isEmpty == true { self.names[name.file] = nil }
  }

  mutating func removeExpired(at now: Instant) {
    self.attributes = self.attributes.filter { $0.value.expiry > now }
    self.names = self.names.filter { $0.value.contains { $0.expiry > now } }
  }

  // MARK: Requests

  /// Notes a request if the kernel may hold the lock of a directory for it. Returns whether it was noted.
  mutating func begin(_ request: FUSERequest) -> Bool {
    var (other, isRename) = (request.node, false)
    switch request.operation {
    case .rename(_, let directory, _, _):
      (other, isRename) = (directory, true)
      self.renameCount += 1
    case .lookup, .readdir, .create, .mknod, .mkdir, .symlink, .link, .unlink, .rmdir, .setattr, .setxattr,
      .removexattr:
      break
    default: return false
    }
    self.requests[request.unique] = LockingRequest(directories: (request.node, other), isRename: isRename)
    return true
  }

  mutating func end(_ request: FUSERequest) {
    if self.requests.removeValue(forKey: request.unique)?.isRename == true { self.renameCount -= 1 }
  }

  /// The ids of the unanswered requests that may hold the lock of a directory.
  func requests(locking directory: FUSENode) -> Set<UInt64> {
    Set(self.requests.compactMap { Self.locks($0.value, directory) ? $0.key : nil })
  }

  private static func locks(_ request: LockingRequest, _ directory: FUSENode) -> Bool {
    request.directories.0 == directory || request.directories.1 == directory
  }
}

/// The properties of a file that decide how the kernel may cache its name.
protocol NamedFile {
  var id: FileID { get }
  var type: FileType { get }
  var linkCount: UInt32 { get }
}

extension FileInfo: NamedFile {}

/// A directory of which only the id is known.
struct NamedDirectory: NamedFile {
  let id: FileID
  var type: FileType { .directory }
  var linkCount: UInt32 { 1 }
}
