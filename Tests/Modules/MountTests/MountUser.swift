// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc
import Pacing
import Synchronization
import TestSupport
import Trust

@testable import Mount

/// A program in a mount that delays writes. Its calls make the same requests as the kernel, and throw `MountErrno`.
struct MountUser: Sendable {
  enum Mode: CaseIterable { case async, deferring }

  let domain: MemoryDomain
  let filesystem: any FUSEFilesystem
  /// No real thread has such an id.
  var thread: UInt32 = 1 << 30

  /// - Parameter mode: nil for a mount whose `close` waits.
  static func run(_ mode: Mode?, _ body: (MountUser) async throws -> Void) async throws {
    let (domain, work) = (MemoryDomain(), BackgroundWork())
    let ownership = Ownership(caller: .principal(try TreePath(parsing: MemoryDomain.owner)), uid: 1_000, gid: 100)
    var options = MountedTreeOptions(root: .root, folder: "/mnt", ownership: ownership)
    options.closesBeforeStoring = mode != nil
    func run(_ tree: some DomainTree) async throws {
      let mount = MountedTree(tree, options, work, writePacer: .local(), tellKernel: { _ in }, note: { _ in })
      let running = Task { await work.run() }
      var failure: (any Error)?
      do { try await body(MountUser(domain: domain, filesystem: mount)) } catch { failure = error }
      await mount.close()
      work.endRunWhenIdle()
      await running.value
      if let failure { throw failure }
    }
    if mode != .deferring {
      try await run(domain)
    } else {
      try await run(DeferringTree(domain, options, work) { _ in })
    }
  }

  func other(_ number: Int) -> MountUser {
    MountUser(domain: self.domain, filesystem: self.filesystem, thread: self.thread + UInt32(number))
  }

  func refuse(_ text: String) { self.domain.refusedContents.withLock { _ = $0.insert(Array(text.utf8)) } }

  func stored(_ name: String) -> String? {
    (try? self.domain.content("/\(name)")).map { String(decoding: $0, as: UTF8.self) }
  }

  @discardableResult
  func ask(_ operation: FUSEOperation, in node: FUSENode = .root) async throws -> FUSEReply {
    let reply = await self.filesystem.reply(
      to: FUSERequest(unique: 2, node: node, uid: 1_000, gid: 100, callingThreadID: self.thread, operation: operation))
    if case .failed(let number) = reply { throw MountErrno(number) }
    return reply
  }

  @discardableResult
  func find(_ name: String) async throws -> FUSENode {
    guard case .entry(let entry) = try await self.ask(.lookup(name: Array(name.utf8))) else { throw TestError(name) }
    return entry.node
  }

  /// Creates or overwrites a file, and closes it.
  func write(_ text: String, to name: String, checksClose: Bool = true) async throws {
    let (flags, known) = (O_WRONLY | O_TRUNC, try? await self.find(name))
    let create = FUSEOperation.create(name: Array(name.utf8), mode: 0o100644, flags: flags, clearsSetID: false)
    let (node, handle): (FUSENode, FUSEHandle)
    switch try await self.ask(known == nil ? create : .open(flags: flags, clearsSetID: false), in: known ?? .root) {
    case .created(let entry, let file): (node, handle) = (entry.node, file.handle)
    case .opened(let file): (node, handle) = (known ?? .root, file.handle)
    default: throw TestError(name)
    }
    let write = FUSEWrite(handle: handle, offset: 0, bytes: Array(text.utf8), flags: flags)
    var failure: (any Error)?
    do { try await self.ask(.write(write), in: node) } catch { failure = error }
    do { try await self.ask(.flush(handle, .init(rawValue: 1)), in: node) } catch {
      if checksClose { failure = failure ?? error }
    }
    try await self.ask(.release(handle, flags: flags, flock: nil), in: node)
    if let failure { throw failure }
  }

  func remove(_ name: String) async throws {
    try await self.find(name)
    try await self.ask(.unlink(name: Array(name.utf8)))
  }

  func rename(_ name: String, to newName: String) async throws {
    try await self.find(name)
    _ = try? await self.find(newName)
    try await self.ask(.rename(name: Array(name.utf8), directory: .root, newName: Array(newName.utf8), []))
  }

  func empty(_ name: String) async throws {
    var change = FUSEAttributeChange()
    change.size = 0
    try await self.ask(.setattr(change), in: self.find(name))
  }

  func sync() async throws { try await self.ask(.fsyncdir(FUSEHandle(rawValue: 0), dataOnly: false)) }
}
