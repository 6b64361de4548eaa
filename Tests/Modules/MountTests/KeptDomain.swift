// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Mount

/// A domain in memory with a copy in a temporary folder.
final class KeptDomain: Sendable {
  let domain = MemoryDomain()
  let copy: OfflineCopy
  let reachability: DomainReachability
  let tree: OfflineTree<MemoryDomain>
  let notes = Mutex<[String]>([])
  /// By generation.
  let recoveryTimes = Mutex<[UInt64: UInt64]>([:])
  private let isConnected: ConnectionSwitch
  let scratch: Scratch
  private let events = Mutex<AsyncStream<[WatchEvent]>.Continuation?>(nil)

  private final class ConnectionSwitch: Sendable {
    let isOn = Mutex(true)
  }

  init(limit: UInt64 = 1 << 30, root: TreePath = .root) throws {
    let (scratch, connection) = (try Scratch(), ConnectionSwitch())
    let context = ReadcapContext(
      domain: DomainID(rootKey: SigningKey().verifyingKey), generation: 0, inode: 0, epoch: 0,
      recipient: try TreePath(parsing: MemoryDomain.owner))
    let store = try OfflineStore(
      "\(scratch.path)/store", keys: PrincipalKeys(), context: context,
      space: OfflineSpace(byteCountMax: limit, freeByteCountMin: 0), mountPoint: "/mnt")
    self.copy = OfflineCopy(store, of: root, rescueCommand: "rescue")
    self.reachability = DomainReachability { connection.isOn.withLock { $0 } }
    self.tree = OfflineTree(self.domain, self.copy, self.reachability)
    (self.scratch, self.isConnected) = (scratch, connection)
  }

  func report(_ events: WatchEvent...) { self.events.withLock { $0 }?.yield(events) }

  func setConnected(_ isConnected: Bool) async {
    self.isConnected.isOn.withLock { $0 = isConnected }
    await self.reachability.check()
  }

  /// Synchronizes while `body` runs.
  func synchronized(_ body: (OfflineSynchronizer<MemoryDomain>) async throws -> Void) async throws {
    let (events, continuation) = AsyncStream.makeStream(of: [WatchEvent].self)
    self.events.withLock { $0 = continuation }
    let check = OfflineRecoveryCheck(self.copy.store) { generation, _ in
      self.recoveryTimes.withLock { $0[generation] ?? 0 }
    }
    let synchronizer = OfflineSynchronizer(
      self.domain, self.copy, self.reachability, check, rootCheckInterval: .milliseconds(50)
    ) { note in
      self.notes.withLock { $0.append(note) }
    } watch: { _, report in
      try await report([])
      for await events in events { try await report(events) }
      try Task.checkCancellation()
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { await synchronizer.run() }
      defer { group.cancelAll() }
      try await eventually("everything is copied") { synchronizer.status.upToDateAt != nil }
      try await body(synchronizer)
    }
  }

  func write(_ text: String, to path: String) async throws {
    let place = PathAndFileID(try TreePath(parsing: path))
    let file = try await self.domain.open(
      place, writes: true, creation: FileCreation(mode: 0o644, isExclusive: false))
    _ = try await file.write(Array(text.utf8), at: 0)
    await file.close()
  }

  func read(_ path: String) async throws -> String {
    let content = try await self.tree.read(PathAndFileID(TreePath(parsing: path)), count: 1_000)
    return String(decoding: content.bytes, as: UTF8.self)
  }

  func event(_ kind: WatchEvent.Kind, _ path: String) throws -> WatchEvent {
    let info = try self.domain.info(path)
    return WatchEvent(kind, path: path, id: info.id, type: info.type, version: info.version)
  }

  /// Whether the copy has this text, regardless of the connection.
  func keeps(_ text: String, at path: String) async throws -> Bool {
    let place = PathAndFileID(try TreePath(parsing: path))
    guard let (content, _) = try? await self.copy.open(place) else { return false }
    return try content.read(at: 0, count: 1_000) == Array(text.utf8)
  }
}
