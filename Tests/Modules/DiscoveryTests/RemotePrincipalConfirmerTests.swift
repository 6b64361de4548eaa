// SPDX-License-Identifier: Apache-2.0

import Discovery
import Foundation
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@Suite("Looking up a caller's credential file")
struct RemotePrincipalConfirmerTests {
  /// Returns prepared answers when the test says so.
  private final class Source: CredentialSource {
    struct Unreachable: Error {}

    private struct State {
      var files: [TreePath: [UInt8]] = [:]
      var lifetime = Duration.seconds(30)
      var isReachable = true
      var isHolding = false
      var count = 0
      var held: [CheckedContinuation<Void, Never>] = []
    }

    private let state = Mutex(State())

    var count: Int { self.state.withLock { $0.count } }

    func set(_ path: TreePath, _ file: [UInt8]?, lifetime: Duration = .seconds(30)) {
      self.state.withLock {
        $0.files[path] = file
        $0.lifetime = lifetime
      }
    }

    func set(isReachable: Bool) { self.state.withLock { $0.isReachable = isReachable } }
    func hold() { self.state.withLock { $0.isHolding = true } }

    func letGo() {
      let held = self.state.withLock { state in
        state.isHolding = false
        defer { state.held = [] }
        return state.held
      }
      for continuation in held { continuation.resume() }
    }

    func readCredential(_ path: TreePath) async throws -> (file: [UInt8], lifetime: Duration)? {
      await withCheckedContinuation { continuation in
        let isHeld = self.state.withLock { state in
          state.count += 1
          if state.isHolding { state.held.append(continuation) }
          return state.isHolding
        }
        if !isHeld { continuation.resume() }
      }
      return try self.state.withLock { state in
        guard state.isReachable else { throw Unreachable() }
        return state.files[path].map { ($0, state.lifetime) }
      }
    }
  }

  private final class Guests: RemotePrincipalRecorder {
    private let confirmed = Mutex<[TreePath: Duration]>([:])

    var all: [TreePath: Duration] { self.confirmed.withLock { $0 } }
    func recordPrincipal(_ file: VerifiedCredentialFile, for lifetime: Duration) {
      self.confirmed.withLock { $0[file.credential.path] = lifetime }
    }
    func remove(_ path: TreePath) { self.confirmed.withLock { $0[path] = nil } }
  }

  private final class Clock: Sendable {
    private let time = Mutex<Int64>(0)

    var now: Int64 { self.time.withLock { $0 } }
    func advance(seconds: Int64) { self.time.withLock { $0 += seconds * 1_000_000_000 } }
  }

  private struct Setting {
    let domain: TestDomain
    let person: TestPrincipal
    let source = Source()
    let remotePrincipals = Guests()
    let clock = Clock()
    let lookup: RemotePrincipalConfirmer

    init() throws {
      self.domain = try TestDomain()
      self.person = try self.domain.principal(.user, "/site/people/ann")
      let clock = self.clock
      self.lookup = RemotePrincipalConfirmer(
        source: self.source, remotePrincipals: self.remotePrincipals, verifier: self.domain.verifier, now: { clock.now }
      )
    }

    var ann: VerifiedCredential { self.person.credential }

    func running(_ body: () async throws -> Void) async throws {
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { await self.lookup.run() }
        defer {
          self.source.letGo()
          group.cancelAll()
        }
        try await body()
      }
    }
  }

  @Test("A caller whose file has this key is confirmed and stored, with one lookup for all waiting calls")
  func confirms() async throws {
    let setting = try Setting()
    setting.source.set(setting.ann.path, setting.person.file.bytes)
    setting.source.hold()
    try await setting.running {
      try await withThrowingTaskGroup(of: ConfirmationStatus.self) { group in
        for _ in 0..<20 { group.addTask { await setting.lookup.confirm(setting.ann) } }
        try await eventually { setting.source.count > 0 }
        setting.source.letGo()
        for try await answer in group { #expect(answer == .confirmed) }
      }
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      #expect(setting.source.count == 1)
      #expect(setting.remotePrincipals.all == [setting.ann.path: .seconds(30)])
    }
  }

  @Test("Another key, a missing or invalid file, and another principal's file are refused")
  func refuses() async throws {
    let setting = try Setting()
    let path = setting.ann.path
    let other = try setting.domain.principal(.user, "/site/people/ann")
    let foreign = try TestDomain().principal(.user, "/site/people/ann")
    // The same key at another path.
    let somebody = try setting.domain.principal(.user, "/site/people/bob", keys: setting.person.keys)
    var broken = setting.person.file.bytes
    broken[broken.count / 2] ^= 1
    try await setting.running {
      for file in [other.file.bytes, nil, foreign.file.bytes, somebody.file.bytes, broken, []] {
        setting.source.set(path, file)
        #expect(await setting.lookup.confirm(setting.ann) == .refused)
        setting.clock.advance(seconds: 31)
      }
      #expect(setting.source.count == 6)
    }
  }

  @Test("The confirmation of an active caller is revoked within its lifetime when the file is gone")
  func revokes() async throws {
    let setting = try Setting()
    setting.source.set(setting.ann.path, setting.person.file.bytes)
    try await setting.running {
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      setting.source.set(setting.ann.path, nil)
      setting.clock.advance(seconds: 14)
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      #expect(setting.source.count == 1)
      setting.clock.advance(seconds: 1)
      // The lookup is repeated, and no call waits for it.
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      try await eventually { setting.remotePrincipals.all.isEmpty }
      try await eventually { setting.lookup.hasLostConfirmation(setting.ann) }
      #expect(await setting.lookup.confirm(setting.ann) == .refused)
    }
  }

  @Test("A caller with an open connection is checked again even without calls")
  func keepsFresh() async throws {
    let setting = try Setting()
    setting.source.set(setting.ann.path, setting.person.file.bytes)
    try await setting.running {
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      for round in 1...4 {
        setting.clock.advance(seconds: 16)
        #expect(!setting.lookup.hasLostConfirmation(setting.ann))
        try await eventually { setting.source.count == 1 + round && setting.lookup.concurrentLookupCount == 0 }
        #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      }
    }
  }

  @Test(
    "If no process can be asked, a confirmation lasts until its end, and is renewed afterwards"
  )
  func cutOff() async throws {
    let setting = try Setting()
    setting.source.set(setting.ann.path, setting.person.file.bytes)
    try await setting.running {
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      setting.source.set(isReachable: false)
      setting.clock.advance(seconds: 29)
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      try await eventually { setting.source.count == 2 && setting.lookup.concurrentLookupCount == 0 }
      #expect(!setting.lookup.hasLostConfirmation(setting.ann))
      setting.clock.advance(seconds: 1)
      try await eventually { setting.lookup.hasLostConfirmation(setting.ann) }
      setting.clock.advance(seconds: 10)
      #expect(await setting.lookup.confirm(setting.ann) == .unreachable)
      setting.source.set(isReachable: true)
      setting.clock.advance(seconds: 10)
      #expect(await setting.lookup.confirm(setting.ann) == .confirmed)
      #expect(!setting.lookup.hasLostConfirmation(setting.ann))
    }
  }

  @Test("Cancelled calls, and calls that wait during shutdown, get an answer")
  func ends() async throws {
    let setting = try Setting()
    setting.source.hold()
    try await setting.running {
      let waiting = Task { await setting.lookup.confirm(setting.ann) }
      try await eventually { setting.source.count == 1 }
      waiting.cancel()
      #expect(await waiting.value == .unreachable)
      let other = Task { await setting.lookup.confirm(setting.ann) }
      try await Task.sleep(for: .milliseconds(5))
      let running = Task { await setting.lookup.confirm(setting.ann) }
      running.cancel()
      _ = await running.value
      setting.source.letGo()
      #expect(await other.value == .refused)
    }
    #expect(await setting.lookup.confirm(setting.ann) == .unreachable)
  }
}
