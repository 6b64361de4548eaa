// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc
import Mount
import Trust

/// A mounted folder without a kernel. Sends the requests that a kernel would send for programs.
struct MountedFolder: Sendable {
  let filesystem: any FUSEFilesystem
  private let client: Client
  private let requestNumbers = Counter()

  /// How often to retry after `ESTALE`, or if another file got the name meanwhile.
  private static let attemptsMax = 100
  private static let user: UInt32 = 1000
  private static let readByteCount = 1 << 17

  /// Runs `body` with the root directory of the client's domain.
  static func with<Value>(_ client: Client, _ body: (MountedFolder) async throws -> Value) async throws -> Value {
    let backgroundWork = BackgroundWork()
    return try await self.with(ClientTree(client, backgroundWork), at: .root, client, backgroundWork, body)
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
      ownership: Ownership(caller: caller, uid: Self.user, gid: Self.user), cacheSize: MemoryCacheSize(mebibytes: 16))
    let filesystem = MountedTree(tree, options, backgroundWork, tellKernel: { _ in }, note: { _ in })
    return try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await backgroundWork.run() }
      let maintenance = Task { await filesystem.flushAndRecoverPeriodically() }
      let result: Result<Value, any Error>
      do { result = .success(try await body(MountedFolder(filesystem: filesystem, client: client))) } catch {
        result = .failure(error)
      }
      maintenance.cancel()
      await maintenance.value
      await filesystem.close()
      backgroundWork.endRunWhenIdle()
      try await group.waitForAll()
      return try result.get()
    }
  }

  private init(filesystem: any FUSEFilesystem, client: Client) {
    (self.filesystem, self.client) = (filesystem, client)
  }

  // MARK: Requests

  func ask(_ operation: FUSEOperation, _ node: FUSENode) async throws(BlocktreeError) -> FUSEReply {
    let request = FUSERequest(
      unique: self.requestNumbers.next(), node: node, uid: Self.user, gid: Self.user, callingThreadID: 0,
      operation: operation)
    let reply = await self.client.onEventLoop { await self.filesystem.reply(to: request) }
    if case .failed(let number) = reply { throw BlocktreeError(errno: number) }
    return reply
  }

  private static func unexpected(_ reply: FUSEReply) -> BlocktreeError {
    BlocktreeError(code: .internalError, message: "The mount gave an unexpected reply: \(reply)")
  }

  /// Looks a name up, and forgets it when `body` returns.
  func withNode<Value>(
    _ name: String, in directory: FUSENode, _ body: (FUSENode) async throws -> Value
  ) async throws -> Value {
    let entry: FUSEEntry
    switch try await self.ask(.lookup(name: Array(name.utf8)), directory) {
    case .entry(let found), .lastKnownEntry(let found): entry = found
    case let reply: throw Self.unexpected(reply)
    }
    defer { self.filesystem.forget([FUSEForgottenNode(node: entry.node, lookupCount: 1)]) }
    return try await body(entry.node)
  }

  /// - Parameter path: a directory below the root.
  func withDirectory<Value>(_ path: String, _ body: (FUSENode) async throws -> Value) async throws -> Value {
    try await self.withNode(String(path.dropFirst()), in: .root, body)
  }

  /// Opens a file, and closes it when `body` returns.
  ///
  /// - Parameter flock: the owner of a `flock` lock that `body` requests, and that ends with the open file.
  func withOpenFile<Value>(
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
    let reply = try await self.ask(
      .create(name: Array(name.utf8), mode: S_IFREG | UInt32(mode.rawValue), flags: flags, clearsSetID: false),
      directory)
    guard case .created(let entry, let opened) = reply else { throw Self.unexpected(reply) }
    defer { self.filesystem.forget([FUSEForgottenNode(node: entry.node, lookupCount: 1)]) }
    try await self.closing(opened.handle, of: entry.node, flags) {
      for piece in pieces {
        let write = FUSEWrite(
          handle: opened.handle, offset: UInt64(piece.offset), bytes: Array(piece.bytes), flags: O_WRONLY)
        _ = try await self.ask(.write(write), entry.node)
      }
    }
  }

  /// Appends to an existing file. The bytes are stored when this returns.
  func append(_ bytes: [UInt8], to name: String, in directory: FUSENode) async throws {
    let flags = O_WRONLY | O_APPEND | O_SYNC
    try await self.withNode(name, in: directory) { node in
      try await self.withOpenFile(node, flags) { handle in
        _ = try await self.ask(.write(FUSEWrite(handle: handle, offset: 0, bytes: bytes, flags: flags)), node)
      }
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
      case EBUSY, EINTR, EIO, ENETUNREACH, ENOSPC: (.unavailable, nil)
      default: (.internalError, nil)
      }
    self.init(
      code: code, reason: reason, message: "\(String(cString: strerror(number))) in a mounted folder",
      metadata: ["errno": "\(number)"])
  }
}
