// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestDomains
import Testing
import Trust

@testable import Relay

@Suite("Permission to host services")
struct MessagePermissionsTests {
  private struct Unreachable: Error {}

  /// The permissions by service. Reading them fails while `nil` is set.
  private final class Rights: Sendable {
    private let state = Mutex<(rights: [Service: Bool], lookCount: Int)>(([:], 0))

    var lookCount: Int { self.state.withLock { $0.lookCount } }
    func set(_ service: Service, _ mayHost: Bool?) { self.state.withLock { $0.rights[service] = mayHost } }

    func mayHost(_ service: Service) throws -> Bool {
      try self.state.withLock { state in
        state.lookCount += 1
        guard let mayHost = state.rights[service] else { throw Unreachable() }
        return mayHost
      }
    }
  }

  private let rights = Rights()
  private let permissions: MessageRelayServiceHandler.MessagePermissions
  private let host: VerifiedCredential
  private let services: [Service]

  init() throws {
    let rights = self.rights
    self.permissions = .init(confirms: { _ in true }, mayHost: { _, service in try rights.mayHost(service) })
    self.host = try TestDomain().principal(.process, "/program").credential
    self.services = [try Service("shout"), try Service("whisper")]
  }

  private func lost() async {
    await self.permissions.waitForLostPermission(self.services, by: self.host, lookingEvery: .milliseconds(1))
  }

  private func waitForLooks(_ count: Int) async throws {
    let former = self.rights.lookCount
    while self.rights.lookCount < former + count { try await Task.sleep(for: .milliseconds(1)) }
  }

  private final class Loss: Sendable {
    let hasHappened = Atomic(false)
  }

  @Test("A program is detached when a permission is revoked, but not while it cannot be checked")
  func losing() async throws {
    for service in self.services { self.rights.set(service, true) }
    let loss = Loss()
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        await self.lost()
        loss.hasHappened.store(true, ordering: .releasing)
      }
      try await self.waitForLooks(10)
      self.rights.set(self.services[0], nil)
      try await self.waitForLooks(10)
      self.rights.set(self.services[0], true)
      try await self.waitForLooks(10)
      let hasLostEarly = loss.hasHappened.load(ordering: .acquiring)
      #expect(!hasLostEarly)
      self.rights.set(self.services[1], false)
      try await group.waitForAll()
    }
    let hasLostInTheEnd = loss.hasHappened.load(ordering: .acquiring)
    #expect(hasLostInTheEnd)
  }

  @Test("A program without services is detached when its credential is removed", .timeLimit(.minutes(5)))
  func removed() async {
    let count = Mutex(0)
    let permissions = MessageRelayServiceHandler.MessagePermissions(
      confirms: { _ in false },
      isRemoved: { _ in
        count.withLock { count in
          count += 1
          return count == 3
        }
      }, mayHost: { _, _ in false })
    await permissions.waitForLostPermission([], by: self.host, lookingEvery: .milliseconds(1))
    #expect(count.withLock { $0 } == 3)
  }

  @Test("Checks stop when the program is gone")
  func cancelled() async throws {
    for service in self.services { self.rights.set(service, true) }
    let task = Task { await self.lost() }
    try await self.waitForLooks(4)
    task.cancel()
    await task.value
  }
}
