// SPDX-License-Identifier: Apache-2.0

import FUSE
import Glibc
import Synchronization

/// A small filesystem in memory that tests mount: it answers the kernel's requests, but knows no domain. It does not
/// check permissions, and supports only what these tests use.
///
/// The name of a file controls how it is opened. "slow…": when the test says so, or never if the task is cancelled
/// before. "late…": only after the task was cancelled. "deaf…": when the test says so, ignoring cancellation.
final class MemoryFilesystem: FUSEFilesystem {
  private let tree = Mutex(MemoryFiles())
  private let waiting = Mutex<[Waiter]>([])
  private let opensSlowFiles = Mutex(false)
  private let progress = Atomic<UInt64>(0)
  /// Whether closing a file reports that the disk is full, as on network disks.
  let isFull = Mutex(false)

  /// A request that waits for a lock or for its cancellation.
  private struct Waiter {
    let unique: UInt64
    let continuation: CheckedContinuation<Void, Never>
  }

  var openCount: Int { self.tree.withLock { $0.files.values.reduce(0) { $0 + $1.openCount } } }
  /// Number of `open` requests that have succeeded so far. Creating a file does not count.
  var completedOpenCount: Int { self.tree.withLock { $0.completedOpenCount } }
  /// Number of lookups of all nodes except the root.
  var lookupCount: Int {
    self.tree.withLock { $0.files.filter { $0.key != .root }.reduce(0) { $0 + $1.value.lookupCount } }
  }
  var waitingCount: Int { self.waiting.withLock { $0.count } }

  func openSlowFiles() {
    self.opensSlowFiles.withLock { $0 = true }
    self.wake()
  }

  func forget(_ nodes: [FUSEForgottenNode]) { self.tree.withLock { $0.forget(nodes) } }

  /// Reports progress for all requests that do not wait, so that they never time out on a busy machine.
  func transferCounter(ofRequest unique: UInt64) -> UInt64 {
    let isWaiting = self.waiting.withLock { $0.contains { $0.unique == unique } }
    return isWaiting ? 0 : self.progress.add(1, ordering: .relaxed).newValue
  }

  func reply(to request: FUSERequest) async -> FUSEReply {
    switch request.operation {
    case .setlk(_, let lock, waits: true) where lock.kind != .none:
      while true {
        let reply = self.tree.withLock { $0.reply(to: request) }
        guard reply == .failed(EAGAIN) else { return reply }
        guard !Task.isCancelled else { return .failed(EINTR) }
        await self.wait(request.unique)
      }
    case .open:
      let name = self.tree.withLock { $0.files[request.node]?.name } ?? []
      if name.starts(with: "slow".utf8) || name.starts(with: "late".utf8) {
        await self.waitToOpen(request.unique)
        if Task.isCancelled, name.starts(with: "slow".utf8) { return .failed(EINTR) }
      } else if name.starts(with: "deaf".utf8) {
        // A separate task is not cancelled with this one.
        await Task { await self.waitToOpen(request.unique) }.value
      }
    case .flush where self.isFull.withLock(\.self): return .failed(ENOSPC)
    default: break
    }
    let reply = self.tree.withLock { $0.reply(to: request) }
    switch request.operation {
    case .setlk, .flush, .release: self.wake()
    default: break
    }
    return reply
  }

  private func waitToOpen(_ unique: UInt64) async {
    while !Task.isCancelled, !self.opensSlowFiles.withLock(\.self) { await self.wait(unique) }
  }

  private func wait(_ unique: UInt64) async {
    await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        self.waiting.withLock { $0.append(Waiter(unique: unique, continuation: continuation)) }
        if Task.isCancelled { self.wake(unique) }
      }
    } onCancel: {
      self.wake(unique)
    }
  }

  /// Makes one waiting request, or all of them, check again.
  private func wake(_ unique: UInt64? = nil) {
    let woken = self.waiting.withLock { waiting in
      defer { waiting.removeAll { unique == nil || $0.unique == unique } }
      return waiting.filter { unique == nil || $0.unique == unique }
    }
    for waiter in woken { waiter.continuation.resume() }
  }
}

/// The contents of the filesystem.
struct MemoryFiles {
  struct File {
    var mode: UInt32
    var uid: UInt32
    var gid: UInt32
    var linkCount: UInt32
    var accessed = FUSETime.now
    var modified = FUSETime.now
    var changed = FUSETime.now
    /// The contents of a file, or the target of a symbolic link.
    var bytes: [UInt8] = []
    /// The latest name.
    var name: [UInt8] = []
    /// The names in a directory, by the offset after each. The offset of a name never changes.
    var entries: [UInt64: (name: [UInt8], node: FUSENode)] = [:]
    var places: [[UInt8]: UInt64] = [:]
    var nextPlace: UInt64 = 3
    var parent = FUSENode.root
    var locks: [FUSELock] = []
    var lookupCount = 0
    var openCount = 0

    var isDirectory: Bool { self.mode & S_IFMT == S_IFDIR }
  }

  private struct Failure: Error {
    let errno: Int32
    init(_ errno: Int32) { self.errno = errno }
  }

  private(set) var files: [FUSENode: File] = [:]
  private(set) var completedOpenCount = 0
  private var lastNode: UInt64 = 1

  init() { self.files[.root] = File(mode: S_IFDIR | 0o755, uid: getuid(), gid: getgid(), linkCount: 2) }

  mutating func forget(_ nodes: [FUSEForgottenNode]) {
    for forgotten in nodes {
      self.files[forgotten.node]?.lookupCount -= Int(forgotten.lookupCount)
      self.dropIfUnused(forgotten.node)
    }
  }

  mutating func reply(to request: FUSERequest) -> FUSEReply {
    do throws(Failure) { return try self.answer(request) } catch { return .failed(error.errno) }
  }

  private mutating func answer(_ request: FUSERequest) throws(Failure) -> FUSEReply {
    let node = request.node
    // First, while nothing else holds the file's bytes: otherwise they would be copied.
    if case .write(let write) = request.operation { return .written(try self.write(write, to: node)) }
    let file = try self.file(node)
    switch request.operation {
    case .lookup(let name):
      guard let child = self.child(file, name) else { throw Failure(ENOENT) }
      return .entry(self.entry(child))
    case .create(let name, let mode, let flags, _):
      let child: FUSENode
      if let present = self.child(file, name) {
        if flags & O_EXCL != 0 { throw Failure(EEXIST) }
        if flags & O_TRUNC != 0 { self.files[present]?.bytes = [] }
        child = present
      } else {
        child = try self.make(name, request, mode: mode)
      }
      return .created(self.entry(child), self.open(child, flags))
    case .mkdir(let name, let mode): return .entry(self.entry(try self.make(name, request, mode: mode)))
    case .symlink(let name, let target):
      let child = try self.make(name, request, mode: S_IFLNK | 0o777)
      self.files[child]?.bytes = target
      return .entry(self.entry(child))
    case .link(let existing, let name):
      guard self.child(file, name) == nil else { throw Failure(EEXIST) }
      guard try !self.file(existing).isDirectory else { throw Failure(EPERM) }
      self.files[existing]?.linkCount += 1
      self.insert(name, existing, in: node)
      return .entry(self.entry(existing))
    case .unlink(let name): try self.remove(name, from: node, isDirectory: false)
    case .rmdir(let name): try self.remove(name, from: node, isDirectory: true)
    case .rename(let name, let directory, let newName, let options):
      try self.rename(name, node, newName, directory, options)
    case .getattr: return .attributes(self.attributes(node, file), validFor: .zero)
    case .setattr(let change):
      self.change(node, change)
      return .attributes(self.attributes(node, try self.file(node)), validFor: .zero)
    case .readlink: return .bytes(file.bytes)
    case .access: break
    case .statfs:
      return .statistics(
        FUSEStatistics(
          blockSize: 4096, blockCount: 1 << 20, freeBlockCount: 1 << 19, availableBlockCount: 1 << 18,
          fileCount: 1 << 16, freeFileCount: 1 << 15, longestName: 255))
    case .open(let flags, _):
      if flags & O_TRUNC != 0 { self.files[node]?.bytes = [] }
      self.completedOpenCount += 1
      return .opened(self.open(node, flags))
    case .opendir(let flags): return .opened(self.open(node, flags))
    case .read(_, let offset, let byteCount, _, _):
      return .bytes(Array(file.bytes.dropFirst(Int(offset)).prefix(byteCount)))
    case .write: break
    case .release(_, _, let owner):
      self.files[node]?.locks.removeAll { $0.owner == owner }
      self.close(node)
    case .releasedir: self.close(node)
    case .flush, .fsync, .fsyncdir: break
    case .mknod, .getxattr, .listxattr, .setxattr, .removexattr, .getlk, .fallocate, .lseek, .copyFileRange:
      throw Failure(ENOSYS)
    case .setlk(_, let lock, _):
      if lock.kind != .none, file.locks.contains(where: { Self.excludes($0, lock) }) { throw Failure(EAGAIN) }
      self.files[node]?.locks.removeAll { $0.owner == lock.owner }
      if lock.kind != .none { self.files[node]?.locks.append(lock) }
    case .readdir(_, let offset, let form): return .directory(self.list(node, file, from: offset, form))
    }
    return .done
  }

  // MARK: Names

  private func file(_ node: FUSENode) throws(Failure) -> File {
    guard let file = self.files[node] else { throw Failure(ESTALE) }
    return file
  }

  private func child(_ file: File, _ name: [UInt8]) -> FUSENode? {
    file.places[name].flatMap { file.entries[$0]?.node }
  }

  private mutating func insert(_ name: [UInt8], _ node: FUSENode, in directory: FUSENode) {
    guard var parent = self.files.removeValue(forKey: directory) else { return }
    parent.entries[parent.nextPlace] = (name, node)
    parent.places[name] = parent.nextPlace
    parent.nextPlace += 1
    parent.modified = .now
    parent.changed = .now
    self.files[node]?.name = name
    if self.files[node]?.isDirectory == true {
      parent.linkCount += 1
      self.files[node]?.parent = directory
    }
    self.files[directory] = parent
  }

  private mutating func take(_ name: [UInt8], from directory: FUSENode) {
    guard let place = self.files[directory]?.places.removeValue(forKey: name),
      let node = self.files[directory]?.entries.removeValue(forKey: place)?.node
    else { return }
    self.files[directory]?.modified = .now
    self.files[directory]?.changed = .now
    if self.files[node]?.isDirectory == true { self.files[directory]?.linkCount -= 1 }
  }

  private mutating func make(_ name: [UInt8], _ request: FUSERequest, mode: UInt32) throws(Failure) -> FUSENode {
    let directory = try self.file(request.node)
    guard directory.linkCount > 0 else { throw Failure(ENOENT) }
    guard directory.places[name] == nil else { throw Failure(EEXIST) }
    guard name.count <= 255 else { throw Failure(ENAMETOOLONG) }
    self.lastNode += 1
    let node = FUSENode(rawValue: self.lastNode)
    let isDirectory = mode & S_IFMT == S_IFDIR
    self.files[node] = File(
      mode: mode, uid: request.uid, gid: request.gid, linkCount: isDirectory ? 2 : 1)
    self.insert(name, node, in: request.node)
    return node
  }

  private mutating func remove(_ name: [UInt8], from directory: FUSENode, isDirectory: Bool) throws(Failure) {
    guard let node = self.child(try self.file(directory), name) else { throw Failure(ENOENT) }
    let file = try self.file(node)
    guard file.isDirectory == isDirectory else { throw Failure(isDirectory ? ENOTDIR : EISDIR) }
    guard file.entries.isEmpty else { throw Failure(ENOTEMPTY) }
    self.take(name, from: directory)
    self.unlinked(node)
  }

  private mutating func rename(
    _ name: [UInt8], _ directory: FUSENode, _ newName: [UInt8], _ newDirectory: FUSENode, _ options: FUSERenameOptions
  ) throws(Failure) {
    guard let node = self.child(try self.file(directory), name) else { throw Failure(ENOENT) }
    let present = self.child(try self.file(newDirectory), newName)
    if options.contains(.exchange) { throw Failure(EINVAL) }
    if let present {
      if options.contains(.noReplace) { throw Failure(EEXIST) }
      if present == node { return }
      try self.remove(newName, from: newDirectory, isDirectory: try self.file(node).isDirectory)
    }
    self.take(name, from: directory)
    self.insert(newName, node, in: newDirectory)
    self.files[node]?.changed = .now
  }

  private mutating func unlinked(_ node: FUSENode) {
    guard let file = self.files[node] else { return }
    self.files[node]?.linkCount = file.isDirectory ? 0 : file.linkCount - 1
    self.files[node]?.changed = .now
    self.dropIfUnused(node)
  }

  private mutating func dropIfUnused(_ node: FUSENode) {
    if let file = self.files[node], file.linkCount == 0, file.lookupCount == 0, file.openCount == 0 {
      self.files[node] = nil
    }
  }

  private mutating func list(
    _ node: FUSENode, _ file: File, from offset: UInt64, _ form: FUSEDirectoryListing.Options
  ) -> FUSEDirectoryListing {
    var listing = FUSEDirectoryListing(form)
    let dots: [(offset: UInt64, name: String, node: FUSENode)] = [(1, ".", node), (2, "..", file.parent)]
    for dot in dots where dot.offset > offset {
      let isAdded = listing.append(
        name: Array(dot.name.utf8), inode: dot.node.rawValue, mode: S_IFDIR, offset: dot.offset)
      guard isAdded else { return listing }
    }
    for (place, entry) in file.entries.sorted(by: { $0.key < $1.key }) where place > offset {
      let isAdded = listing.append(
        name: entry.name, inode: entry.node.rawValue, mode: self.files[entry.node]?.mode ?? 0, offset: place
      ) { self.entry(entry.node) }
      guard isAdded else { break }
    }
    return listing
  }

  // MARK: Files

  private mutating func entry(_ node: FUSENode) -> FUSEEntry {
    self.files[node]?.lookupCount += 1
    let file = self.files[node] ?? File(mode: 0, uid: 0, gid: 0, linkCount: 0)
    return FUSEEntry(node: node, attributes: self.attributes(node, file))
  }

  private func attributes(_ node: FUSENode, _ file: File) -> FUSEAttributes {
    FUSEAttributes(
      inode: node.rawValue, mode: file.mode, linkCount: file.linkCount, uid: file.uid, gid: file.gid,
      device: 0, size: UInt64(file.bytes.count), accessed: file.accessed, modified: file.modified,
      changed: file.changed)
  }

  private mutating func change(_ node: FUSENode, _ change: FUSEAttributeChange) {
    guard var file = self.files.removeValue(forKey: node) else { return }
    if let mode = change.mode { file.mode = file.mode & S_IFMT | mode }
    if let uid = change.uid { file.uid = uid }
    if let gid = change.gid { file.gid = gid }
    if let size = change.size.map({ Int($0) }) {
      if size < file.bytes.count {
        file.bytes.removeSubrange(size...)
      } else {
        file.bytes.append(contentsOf: repeatElement(0, count: size - file.bytes.count))
      }
      file.modified = .now
    }
    if let time = change.accessed { file.accessed = time == .now ? .now : time.value }
    if let time = change.modified { file.modified = time == .now ? .now : time.value }
    file.changed = .now
    self.files[node] = file
  }

  private mutating func write(_ write: FUSEWrite, to node: FUSENode) throws(Failure) -> Int {
    guard var file = self.files.removeValue(forKey: node) else { throw Failure(ESTALE) }
    let start = write.flags & O_APPEND != 0 ? file.bytes.count : Int(write.offset)
    if start > file.bytes.count { file.bytes.append(contentsOf: repeatElement(0, count: start - file.bytes.count)) }
    file.bytes.replaceSubrange(start..<min(start + write.bytes.count, file.bytes.count), with: write.bytes)
    file.modified = .now
    file.changed = .now
    self.files[node] = file
    return write.bytes.count
  }

  private mutating func open(_ node: FUSENode, _ flags: Int32) -> FUSEOpenReply {
    self.files[node]?.openCount += 1
    return FUSEOpenReply(FUSEHandle(rawValue: node.rawValue), flags & O_APPEND != 0 ? .direct : [])
  }

  private mutating func close(_ node: FUSENode) {
    self.files[node]?.openCount -= 1
    self.dropIfUnused(node)
  }

  // MARK: Locks

  /// Locks are for whole files: tests use only `flock`.
  private static func excludes(_ one: FUSELock, _ other: FUSELock) -> Bool {
    one.owner != other.owner && (one.kind == .exclusive || other.kind == .exclusive)
  }
}

extension FUSETime {
  fileprivate static var now: FUSETime {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return FUSETime(seconds: Int64(time.tv_sec), nanoseconds: UInt32(time.tv_nsec))
  }
}

extension FUSEAttributeChange.Time {
  fileprivate var value: FUSETime {
    if case .at(let time) = self { time } else { .now }
  }
}
