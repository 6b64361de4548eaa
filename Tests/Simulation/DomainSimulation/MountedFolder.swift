// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc
import Mount
import Trust

/// A mounted folder without a real kernel. Sends the requests that Linux would send for programs.
struct MountedFolder: Sendable {
  let filesystem: any FUSEFilesystem
  let kernel: SimulatedKernel
  /// Whether the kernel keeps names after their use.
  let cachesNames: Bool
  private let client: Client
  private let requestNumbers = Counter()

  /// How often to retry after `ESTALE`, or if another file got the name meanwhile.
  private static let attemptsMax = 100
  private static let user: UInt32 = 1000
  private static let readByteCount = 1 << 17
  private static let cacheSize = MemoryCacheSize(mebibytes: 16)

  /// Runs `body` with the root directory of the client's domain, which is cached under leases.
  static func with<Value>(_ client: Client, fetchesAhead: Bool = false, _ body: (MountedFolder) async throws -> Value)
    async throws -> Value
  {
    let backgroundWork = BackgroundWork()
    let leases = MountLeases(client, root: .root, self.cacheSize, backgroundWork, assumesDistance: fetchesAhead)
    return try await self.with(
      ClientTree(client, backgroundWork, leases: leases), at: .root, client, backgroundWork, body)
  }

  /// Runs `body` with a directory that is mounted as by `btrpc mount --keep`, and with the status of its copy.
  static func withKept(
    _ client: Client, _ copy: OfflineCopy,
    _ body: (MountedFolder, @escaping @Sendable () -> OfflineStatus) async throws -> Void
  ) async throws {
    let backgroundWork = BackgroundWork()
    let mount = DomainMount(copy.root, at: "/domain", timeout: Person.timeout)
    let options = OfflineMountOptions(copy, ClientConfiguration(timeout: Person.timeout))
    try await mount.withOfflineTree(client, options, backgroundWork, note: { _ in }) { tree, status in
      try await self.with(tree, at: copy.root, client, backgroundWork) { try await body($0, status) }
    }
  }

  private static func with<Tree: DomainTree, Value>(
    _ tree: Tree, at root: TreePath, _ client: Client, _ backgroundWork: BackgroundWork,
    _ body: (MountedFolder) async throws -> Value
  ) async throws -> Value {
    let caller = client.profile.caller?.credential.identity ?? .anonymous
    let options = MountedTreeOptions(
      root: root, folder: Array("/domain".utf8),
      ownership: Ownership(caller: caller, uid: Self.user, gid: Self.user), cacheSize: self.cacheSize)
    let kernel = SimulatedKernel()
    let filesystem = MountedTree(
      tree, options, backgroundWork, kernelCache: kernel, tellKernel: { _ in }, note: { _ in })
    kernel.reportForgottenNodes { [weak filesystem] in filesystem?.forget($0) }
    let folder = MountedFolder(filesystem, kernel, client, cachesNames: tree.leases != nil)
    return try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await backgroundWork.run() }
      let maintenance = Task { await filesystem.flushAndRecoverPeriodically() }
      let holding = Task { await client.onEventLoop { await filesystem.holdLeases() } }
      let result: Result<Value, any Error>
      do { result = .success(try await body(folder)) } catch {
        result = .failure(error)
      }
      maintenance.cancel()
      holding.cancel()
      await maintenance.value
      await holding.value
      await filesystem.close()
      backgroundWork.endRunWhenIdle()
      try await group.waitForAll()
      return try result.get()
    }
  }

  private init(_ filesystem: any FUSEFilesystem, _ kernel: SimulatedKernel, _ client: Client, cachesNames: Bool) {
    (self.filesystem, self.kernel, self.client, self.cachesNames) = (filesystem, kernel, client, cachesNames)
  }

  // MARK: Requests

  /// A thread id that no other system call has.
  func newThread() -> UInt32 { UInt32(truncatingIfNeeded: self.requestNumbers.next()) }

  /// An owner that has no locks yet.
  func newLockOwner() -> FUSELockOwner { FUSELockOwner(rawValue: self.requestNumbers.next()) }

  /// - Parameter thread: 0 for an unknown thread.
  func ask(_ operation: FUSEOperation, _ node: FUSENode, thread: UInt32 = 0) async throws(BlocktreeError) -> FUSEReply {
    let request = FUSERequest(
      unique: self.requestNumbers.next(), node: node, uid: Self.user, gid: Self.user, callingThreadID: thread,
      operation: operation)
    let reply = await self.client.onEventLoop { await self.filesystem.reply(to: request) }
    if case .write = operation { self.withTable { $0.expireAttributes(of: node) } }
    if case .failed(let number) = reply { throw BlocktreeError(errno: number) }
    return reply
  }

  static func unexpected(_ reply: FUSEReply) -> BlocktreeError {
    BlocktreeError(code: .internalError, message: "The mount gave an unexpected reply: \(reply)")
  }

  /// - Parameter path: a directory below the root.
  func withDirectory<Value>(_ path: String, _ body: (FUSENode) async throws -> Value) async throws -> Value {
    try await self.withNode(String(path.dropFirst()), in: .root, body)
  }

  /// Opens the file with this name, and closes it when `body` returns.
  ///
  /// - Parameter flock: the owner of a `flock` lock that `body` requests, and that ends with the open file.
  func withOpenFile<Value>(
    _ name: String, in directory: FUSENode, _ flags: Int32, flock: FUSELockOwner? = nil,
    _ body: (FUSENode, FUSEHandle) async throws -> Value
  ) async throws -> Value {
    var wasOpened = false
    return try await self.retryingStaleNodes(if: { !wasOpened }) {
      try await self.withNode(name, in: directory) { node in
        try await self.withOpenFile(node, flags, flock: flock) { handle in
          wasOpened = true
          return try await body(node, handle)
        }
      }
    }
  }

  private func withOpenFile<Value>(
    _ node: FUSENode, _ flags: Int32, flock: FUSELockOwner? = nil, _ body: (FUSEHandle) async throws -> Value
  ) async throws -> Value {
    let reply = try await self.ask(.open(flags: flags, clearsSetID: false), node)
    guard case .opened(let opened) = reply else { throw Self.unexpected(reply) }
    return try await self.closing(opened.handle, of: node, flags, flock: flock) { try await body(opened.handle) }
  }

  private func closing<Value>(
    _ handle: FUSEHandle, of node: FUSENode, _ flags: Int32, flock: FUSELockOwner? = nil,
    _ body: () async throws -> Value
  ) async throws -> Value {
    let result: Result<Value, any Error>
    do {
      let value = try await body()
      // The program gets errors of its writes from `close`.
      _ = try await self.ask(.flush(handle, FUSELockOwner(rawValue: 1)), node)
      result = .success(value)
    } catch {
      result = .failure(error)
    }
    _ = try? await self.ask(.release(handle, flags: flags, flock: flock), node)
    return try result.get()
  }

  // MARK: Files

  /// Reads the file that has this name.
  func read(_ name: String, in directory: FUSENode) async throws -> [UInt8] {
    for _ in 0..<Self.attemptsMax {
      let bytes = try await self.withNode(name, in: directory) { (node: FUSENode) async throws -> [UInt8]? in
        do {
          let bytes = try await self.withOpenFile(node, O_RDONLY) { try await self.read($0, node) }
          // Another person may have renamed or replaced the file since it was looked up.
          return try await self.withNode(name, in: directory) { $0 == node } ? bytes : nil
        } catch let error as BlocktreeError where error.code == .aborted || error.reason == .notFound {
          self.withTable { $0.expire(Place(name, in: directory)) }
          return nil
        }
      }
      if let bytes { return bytes }
    }
    throw BlocktreeError(code: .aborted, message: "The file was replaced again and again.")
  }

  private func read(_ handle: FUSEHandle, _ node: FUSENode) async throws -> [UInt8] {
    var bytes: [UInt8] = []
    while true {
      let reply = try await self.ask(
        .read(handle, offset: UInt64(bytes.count), byteCount: Self.readByteCount, flags: O_RDONLY), node)
      guard case .bytes(let more) = reply else { throw Self.unexpected(reply) }
      bytes += more
      if more.count < Self.readByteCount { return bytes }
    }
  }

  /// Writes a new file in several pieces, which need not be in order.
  func create(
    _ name: String, in directory: FUSENode, mode: FileMode, _ pieces: [(offset: Int, bytes: ArraySlice<UInt8>)]
  ) async throws {
    let flags = O_WRONLY | O_CREAT | O_EXCL
    let (node, handle) = try await self.createName(Place(name, in: directory), mode: mode, flags: flags)
    defer { self.withTable { $0.release(node) } }
    try await self.closing(handle, of: node, flags) {
      for piece in pieces {
        let write = FUSEWrite(handle: handle, offset: UInt64(piece.offset), bytes: Array(piece.bytes), flags: O_WRONLY)
        _ = try await self.ask(.write(write), node)
      }
    }
  }

  /// Appends to an existing file. The bytes are stored when this returns.
  func append(_ bytes: [UInt8], to name: String, in directory: FUSENode) async throws {
    let flags = O_WRONLY | O_APPEND | O_SYNC
    try await self.withOpenFile(name, in: directory, flags) { node, handle in
      _ = try await self.ask(.write(FUSEWrite(handle: handle, offset: 0, bytes: bytes, flags: flags)), node)
    }
  }

  func names(in directory: FUSENode) async throws -> Set<String> {
    let reply = try await self.ask(.opendir(flags: 0), directory)
    guard case .opened(let opened) = reply else { throw Self.unexpected(reply) }
    let result: Result<Set<String>, any Error>
    do { result = .success(try await self.names(in: directory, opened.handle)) } catch { result = .failure(error) }
    _ = try? await self.ask(.releasedir(opened.handle), directory)
    return try result.get()
  }

  private func names(in directory: FUSENode, _ handle: FUSEHandle) async throws -> Set<String> {
    let options = FUSEDirectoryListing.Options(byteCountMax: 4096, hasEntries: false)
    var (names, offset): (Set<String>, UInt64) = ([], 0)
    while true {
      let reply = try await self.ask(.readdir(handle, offset: offset, options), directory)
      guard case .directory(let listing) = reply else { throw Self.unexpected(reply) }
      if listing.bytes.isEmpty { return names.subtracting([".", ".."]) }
      // The layout of `struct fuse_dirent`.
      var start = 0
      while start < listing.bytes.count {
        let (next, count) = listing.bytes.withUnsafeBytes { bytes in
          (
            bytes.loadUnaligned(fromByteOffset: start + 8, as: UInt64.self),
            Int(bytes.loadUnaligned(fromByteOffset: start + 16, as: UInt32.self))
          )
        }
        names.insert(String(decoding: listing.bytes[(start + 24)..<(start + 24 + count)], as: UTF8.self))
        offset = next
        start += (24 + count + 7) / 8 * 8
      }
    }
  }
}

extension BlocktreeError {
  /// The error that a program sees in a mounted folder.
  fileprivate init(errno number: Int32) {
    let (code, reason): (Code, Reason?) =
      switch number {
      case ENOENT: (.notFound, .notFound)
      case EEXIST: (.alreadyExists, .alreadyExists)
      case EACCES, EPERM: (.permissionDenied, .permissionDenied)
      case ESTALE: (.aborted, nil)
      case EAGAIN: (.internalError, .locked)
      case EBUSY, EINTR, EIO, ENETUNREACH, ENOSPC: (.unavailable, nil)
      default: (.internalError, nil)
      }
    self.init(
      code: code, reason: reason, message: "\(String(cString: strerror(number))) in a mounted folder",
      metadata: ["errno": "\(number)"])
  }
}
