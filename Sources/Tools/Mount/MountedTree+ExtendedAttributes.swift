// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  func extendedAttribute(_ name: [UInt8], of node: FUSENode, by thread: UInt32) async throws -> FUSEReply {
    let name = try Self.domainAttributeName(name)
    guard let value = try await self.extendedAttributes(of: node, by: thread)[name] else { throw MountErrno(ENODATA) }
    return .bytes(value)
  }

  func extendedAttributeNames(of node: FUSENode, by thread: UInt32) async throws -> FUSEReply {
    do {
      let names = try await self.extendedAttributes(of: node, by: thread).keys.sorted()
      return .bytes(names.flatMap { LocalNameEncoding.bytes($0) + [0] })
    } catch let error as BlocktreeError where error.reason == .wrongType {
      // Symbolic links have no extended attributes.
      return .bytes([])
    }
  }

  func changeExtendedAttribute(
    _ name: [UInt8], of node: FUSENode, _ change: ExtendedAttributeChange, by thread: UInt32
  ) async throws -> FUSEReply {
    let name = try Self.domainAttributeName(name)
    let once = OpenFileChange()
    do {
      _ = try await self.accessRetryingByPath(of: node, by: thread) { file in
        try await file.changeExtendedAttribute(name, change, as: once)
      } atPath: { path in
        try await self.tree.changeExtendedAttribute(name, of: path, change)
      }
      return .done
    } catch let error as BlocktreeError where error.reason == .tooLarge {
      throw MountErrno(E2BIG)
    }
  }

  private func extendedAttributes(of node: FUSENode, by thread: UInt32) async throws -> [String: [UInt8]] {
    let id: FileID? = self.state.withLock { $0.nodes.file(node) }
    if let id, self.tree.leases?.cachedInfo(of: id)?.hasExtendedAttributes == false { return [:] }
    return try await self.accessRetryingByPath(of: node, by: thread) { file in
      try await file.extendedAttributes()
    } atPath: { path in
      try await self.tree.extendedAttributes(path)
    }
  }

  private func accessRetryingByPath<Result>(
    of node: FUSENode, by thread: UInt32, _ body: (Tree.File) async throws -> Result,
    atPath: (PathAndFileID) async throws -> Result
  ) async throws -> Result {
    do {
      return try await self.use(node, by: thread, body, atPath: atPath)
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // An open file has the permissions from when it was opened. Its path may permit more now.
      guard self.state.withLock({ $0.nodes.entryName(of: node) }) != nil else { throw error }
      await self.waitForWrites(node)
      return try await atPath(try self.path(of: node))
    }
  }

  /// The name in the form of the domain.
  ///
  /// - Throws: ENOTSUP for all names that do not begin with `user.`. The kernel gives these a meaning, and often asks
  ///   for them.
  private static func domainAttributeName(_ name: [UInt8]) throws(MountErrno) -> String {
    guard name.starts(with: "user.".utf8) else { throw MountErrno(ENOTSUP) }
    return LocalNameEncoding.stored(name)
  }
}

extension ExtendedAttributeChange {
  init(_ value: [UInt8], _ condition: FUSESetxattrCondition) {
    switch condition {
    case .always: self = .set(value)
    case .ifAbsent: self = .create(value)
    case .ifPresent: self = .replace(value)
    }
  }
}
