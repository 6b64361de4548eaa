// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc

// Uses the kernel's cache as Linux does.
extension MountedFolder {
  typealias Place = KernelTable.Place

  /// Uses the kernel's cache.
  @discardableResult
  func withTable<Value: Sendable>(_ body: (inout KernelTable) -> Value) -> Value { self.kernel.withTable(body) }

  // MARK: Lookups

  /// Finds the node of a name, from the cache if possible. The node stays known until it is released.
  ///
  /// - Parameter thread: identifies the system call; nil for a new one.
  func retainNode(at place: Place, thread: UInt32? = nil) async throws -> FUSENode {
    let thread = thread ?? self.newThread()
    let (cached, isValid) = self.withTable { table in
      let name = table.names[place]
      if let name { table.retain(name.node) }
      return (name?.node, name?.isValid(at: .now) ?? false)
    }
    if let cached {
      if isValid { return cached }
      defer { self.withTable { $0.release(cached) } }
      if try await self.revalidate(cached, at: place, thread) { return cached }
    }
    return try await self.kernel.withLock(.shared, of: [place.directory]) {
      let entry = try await self.lookUp(place, thread)
      if self.cachesNames { self.withTable { $0.add(entry, at: place, now: .now) } }
      return entry.node
    }
  }

  /// Checks an expired name, which needs no lock. If it still leads to the node, retains the node and returns true.
  private func revalidate(_ node: FUSENode, at place: Place, _ thread: UInt32) async throws -> Bool {
    func drop(_ table: inout KernelTable) { if table.names[place]?.node == node { table.remove(place) } }
    do {
      let entry = try await self.lookUp(place, thread)
      self.withTable { table in
        guard entry.node != node else { return table.renew(entry, at: place, now: .now) }
        table.release(entry.node)
        drop(&table)
      }
      return entry.node == node
    } catch let error as BlocktreeError where error.reason == .notFound {
      self.withTable(drop)
      throw error
    }
  }

  /// Asks the mount, and retains the node.
  private func lookUp(_ place: Place, _ thread: UInt32) async throws -> FUSEEntry {
    let version = self.withTable { $0.version }
    switch try await self.ask(.lookup(name: Array(place.name.utf8)), place.directory, thread: thread) {
    case .entry(let entry):
      self.withTable { $0.receive(entry, askedAt: version, now: .now) }
      return entry
    case .lastKnownEntry(let entry):
      defer { self.filesystem.forget([FUSEForgottenNode(node: entry.node, lookupCount: 1)]) }
      // The next request of the same system call must get the error of the lookup.
      throw Self.unexpected(try await self.ask(.getattr(nil), entry.node, thread: thread))
    case let reply: throw Self.unexpected(reply)
    }
  }

  /// Runs `body` with the node of a name. After `ESTALE`, the next use of the name asks the mount.
  func withNode<Value>(
    _ name: String, in directory: FUSENode, thread: UInt32? = nil, _ body: (FUSENode) async throws -> Value
  ) async throws -> Value {
    let place = Place(name, in: directory)
    let node = try await self.retainNode(at: place, thread: thread)
    defer { self.withTable { $0.release(node) } }
    do { return try await body(node) } catch let error as BlocktreeError where error.isStaleNode {
      self.withTable { $0.expire(place) }
      throw error
    }
  }

  /// Runs `body` with the node at a relative path.
  func withNode<Value>(
    at path: ArraySlice<String>, in directory: FUSENode, thread: UInt32? = nil,
    _ body: (FUSENode) async throws -> Value
  ) async throws -> Value {
    guard let name = path.first else { return try await body(directory) }
    return try await self.withNode(name, in: directory, thread: thread) {
      try await self.withNode(at: path.dropFirst(), in: $0, thread: thread, body)
    }
  }

  /// Runs a system call, and repeats it once after `ESTALE`.
  ///
  /// - Parameter isRepeatable: asked after the error.
  func retryingStaleNodes<Value>(
    if isRepeatable: () -> Bool = { true }, _ call: () async throws -> Value
  ) async throws -> Value {
    do { return try await call() } catch let error as BlocktreeError where error.isStaleNode && isRepeatable() {
      return try await call()
    }
  }

  /// Performs `stat` for a relative path.
  func attributes(at path: [String], in directory: FUSENode) async throws -> FUSEAttributes {
    try await self.retryingStaleNodes {
      let thread = self.newThread()
      return try await self.withNode(at: path[...], in: directory, thread: thread) { node in
        let (cached, version) = self.withTable { ($0.attributes(of: node, at: .now), $0.version) }
        if let cached { return cached }
        let reply = try await self.ask(.getattr(nil), node, thread: thread)
        guard case .attributes(let attributes, let validity) = reply else { throw Self.unexpected(reply) }
        self.withTable { $0.store(attributes, of: node, until: .now + validity, askedAt: version) }
        return attributes
      }
    }
  }

  // MARK: Changes

  /// Creates and opens a file. The caller must release its node.
  func createName(_ place: Place, mode: FileMode, flags: Int32) async throws -> (FUSENode, FUSEHandle) {
    try await self.kernel.withLock(.exclusive, of: [place.directory]) {
      let version = self.withTable { $0.version }
      let reply = try await self.ask(
        .create(name: Array(place.name.utf8), mode: S_IFREG | UInt32(mode.rawValue), flags: flags, clearsSetID: false),
        place.directory)
      guard case .created(let entry, let opened) = reply else { throw Self.unexpected(reply) }
      self.withTable { table in
        table.receive(entry, askedAt: version, now: .now)
        if self.cachesNames { table.add(entry, at: place, now: .now) }
      }
      return (entry.node, opened.handle)
    }
  }

  func unlink(_ place: Place) async throws {
    try await self.change([place], .unlink(name: Array(place.name.utf8))) { $0.remove(place) }
  }

  func rename(_ place: Place, to other: Place, _ options: FUSERenameOptions = []) async throws {
    let operation = FUSEOperation.rename(
      name: Array(place.name.utf8), directory: other.directory, newName: Array(other.name.utf8), options)
    try await self.change([place, other], operation) {
      $0.rename(place, to: other, exchanges: options.contains(.exchange))
    }
  }

  /// Looks the names up, and changes them while their directories are locked.
  ///
  /// - Parameter places: the request goes to the directory of the first one.
  private func change(_ places: [Place], _ operation: FUSEOperation, _ update: (inout KernelTable) -> Void) async throws
  {
    for place in places {
      // Linux would refuse some changes of missing names itself. Sending them tests more of the mount.
      do { try await self.withNode(place.name, in: place.directory) { _ in } } catch let error as BlocktreeError {
        guard error.reason == .notFound else { throw error }
      }
    }
    try await self.kernel.withLock(.exclusive, of: Set(places.map(\.directory))) {
      do { _ = try await self.ask(operation, places[0].directory) } catch let error as BlocktreeError {
        if error.reason == .notFound { self.withTable { for place in places { $0.expire(place) } } }
        throw error
      }
      self.withTable(update)
    }
  }
}

extension BlocktreeError {
  /// Whether a mount has answered with `ESTALE`.
  var isStaleNode: Bool { self.metadata["errno"] == "\(ESTALE)" }
}
