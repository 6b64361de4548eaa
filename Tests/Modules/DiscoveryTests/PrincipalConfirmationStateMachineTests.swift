// SPDX-License-Identifier: Apache-2.0

import Discovery
import TestDomains
import Testing
import Trust

@Suite("Confirming callers of other clusters")
struct PrincipalConfirmationStateMachineTests {
  /// Holds the machine in a class, because expectations cannot change values.
  private final class Machine {
    typealias Value = PrincipalConfirmationStateMachine<String>

    private var value: Value

    init(_ limits: PrincipalConfirmationLimits = .init()) { self.value = Value(limits) }

    var count: Int { self.value.count }

    func request(_ path: TreePath, _ keyID: Digest32, _ id: UInt64, _ waiter: String, now: Int64) -> Value.RequestResult
    {
      self.value.requestStatus(path, keyID, id, waiter, now: now)
    }

    func touch(_ path: TreePath, _ keyID: Digest32, now: Int64) -> Bool {
      self.value.claimDueLookup(path, keyID, now: now)
    }

    func standing(_ path: TreePath, _ keyID: Digest32, now: Int64) -> ConfirmationStatus? {
      self.value.cachedStatus(path, keyID, now: now)
    }

    func hasLapsed(_ path: TreePath, _ keyID: Digest32, now: Int64) -> Bool {
      self.value.mustDisconnect(path, keyID, now: now)
    }

    @discardableResult
    func settle(
      _ path: TreePath, _ outcome: CredentialLookupOutcome, now: Int64
    ) -> [(waiter: String, standing: ConfirmationStatus)] {
      self.value.finishLookup(path, outcome, now: now)
    }

    func cancel(_ path: TreePath, _ id: UInt64) -> String? { self.value.removeWaiter(path, id) }

    func stop() -> [String] { self.value.stop() }
  }

  private let ann = path("/people/ann")
  private let key = Digest32(sha256: [1])
  private let otherKey = Digest32(sha256: [2])
  private static let second: Int64 = 1_000_000_000

  /// A machine that confirmed a caller at time 0.
  private func confirmed() -> Machine {
    let machine = Machine()
    #expect(machine.request(self.ann, self.key, 1, "first", now: 0) == .wait(asks: true))
    machine.settle(self.ann, .found(keyID: self.key, lifetime: 30 * Self.second), now: 0)
    return machine
  }

  @Test("Concurrent requests share one question")
  func coalesces() {
    let machine = Machine()
    #expect(machine.request(self.ann, self.key, 1, "first", now: 0) == .wait(asks: true))
    #expect(machine.request(self.ann, self.key, 2, "second", now: 0) == .wait(asks: false))
    let told = machine.settle(self.ann, .found(keyID: self.key, lifetime: 30 * Self.second), now: 5)
    #expect(Set(told.map(\.waiter)) == ["first", "second"])
    #expect(told.allSatisfy { $0.standing == .confirmed })
    #expect(machine.request(self.ann, self.key, 3, "third", now: 6) == .now(.confirmed))
  }

  @Test("A confirmation lasts for its lifetime, and is refreshed in the second half if the caller is active")
  func refreshes() {
    let machine = self.confirmed()
    #expect(machine.request(self.ann, self.key, 2, "a", now: 15 * Self.second - 1) == .now(.confirmed))
    #expect(machine.request(self.ann, self.key, 3, "b", now: 15 * Self.second) == .confirmedNeedsRefresh)
    // One question at a time, and no caller waits for it.
    #expect(machine.request(self.ann, self.key, 4, "c", now: 16 * Self.second) == .now(.confirmed))
    #expect(
      machine.settle(self.ann, .found(keyID: self.key, lifetime: 30 * Self.second), now: 17 * Self.second).isEmpty)
    #expect(machine.standing(self.ann, self.key, now: 46 * Self.second) == .confirmed)
    #expect(machine.standing(self.ann, self.key, now: 47 * Self.second) == nil)
  }

  @Test("A confirmation is requested again after a lifetime without activity")
  func expires() {
    let machine = self.confirmed()
    #expect(machine.request(self.ann, self.key, 2, "late", now: 30 * Self.second) == .wait(asks: true))
  }

  @Test("An answer can shorten the lifetime, but not extend it")
  func lifetimes() {
    let machine = Machine()
    _ = machine.request(self.ann, self.key, 1, "first", now: 0)
    machine.settle(self.ann, .found(keyID: self.key, lifetime: Self.second), now: 0)
    #expect(machine.standing(self.ann, self.key, now: Self.second - 1) == .confirmed)
    #expect(machine.standing(self.ann, self.key, now: Self.second) == nil)
    _ = machine.request(self.ann, self.key, 2, "second", now: Self.second)
    machine.settle(self.ann, .found(keyID: self.key, lifetime: .max), now: Self.second)
    #expect(machine.standing(self.ann, self.key, now: 31 * Self.second - 1) == .confirmed)
    #expect(machine.standing(self.ann, self.key, now: 31 * Self.second) == nil)
  }

  @Test("A removed credential is refused from the next answer on, and checked again later")
  func revoked() {
    let machine = self.confirmed()
    #expect(machine.request(self.ann, self.key, 2, "a", now: 20 * Self.second) == .confirmedNeedsRefresh)
    #expect(!machine.hasLapsed(self.ann, self.key, now: 20 * Self.second))
    machine.settle(self.ann, .absent, now: 20 * Self.second)
    #expect(machine.hasLapsed(self.ann, self.key, now: 20 * Self.second))
    #expect(machine.request(self.ann, self.key, 3, "b", now: 21 * Self.second) == .now(.refused))
    #expect(machine.request(self.ann, self.key, 4, "c", now: 22 * Self.second) == .wait(asks: true))
  }

  @Test("Another key is refused, and the file is checked again unless it was read just now")
  func otherKeys() {
    let machine = self.confirmed()
    #expect(machine.request(self.ann, self.otherKey, 2, "a", now: Self.second) == .now(.refused))
    #expect(machine.request(self.ann, self.otherKey, 3, "b", now: 2 * Self.second) == .wait(asks: true))
    let told = machine.settle(
      self.ann, .found(keyID: self.otherKey, lifetime: 30 * Self.second), now: 2 * Self.second)
    #expect(told.map(\.standing) == [.confirmed])
    #expect(machine.hasLapsed(self.ann, self.key, now: 2 * Self.second))
  }

  @Test("If no process can be asked, a confirmation lasts until its end")
  func cutOff() {
    let machine = self.confirmed()
    #expect(machine.touch(self.ann, self.key, now: 15 * Self.second))
    machine.settle(self.ann, .unreachable, now: 16 * Self.second)
    #expect(machine.request(self.ann, self.key, 2, "a", now: 17 * Self.second) == .now(.confirmed))
    // The machine tries again after a pause.
    #expect(!machine.touch(self.ann, self.key, now: 17 * Self.second))
    #expect(machine.touch(self.ann, self.key, now: 18 * Self.second))
    machine.settle(self.ann, .unreachable, now: 29 * Self.second)
    #expect(!machine.hasLapsed(self.ann, self.key, now: 30 * Self.second - 1))
    #expect(machine.hasLapsed(self.ann, self.key, now: 30 * Self.second))
    #expect(machine.request(self.ann, self.key, 3, "b", now: 30 * Self.second) == .now(.unreachable))
    #expect(machine.request(self.ann, self.key, 4, "c", now: 31 * Self.second) == .wait(asks: true))
    machine.settle(self.ann, .found(keyID: self.key, lifetime: 30 * Self.second), now: 32 * Self.second)
    #expect(machine.standing(self.ann, self.key, now: 33 * Self.second) == .confirmed)
  }

  @Test("Connections of new callers stay open while no process can be asked")
  func newcomer() {
    let machine = Machine()
    #expect(machine.touch(self.ann, self.key, now: 0))
    #expect(!machine.hasLapsed(self.ann, self.key, now: 1))
    machine.settle(self.ann, .unreachable, now: 1)
    #expect(!machine.hasLapsed(self.ann, self.key, now: 2))
  }

  @Test("Connections of returning callers stay open after their confirmation has expired")
  func comesBack() {
    let machine = self.confirmed()
    #expect(machine.touch(self.ann, self.key, now: 100 * Self.second))
    #expect(!machine.hasLapsed(self.ann, self.key, now: 100 * Self.second))
    machine.settle(self.ann, .found(keyID: self.key, lifetime: 30 * Self.second), now: 101 * Self.second)
    #expect(!machine.hasLapsed(self.ann, self.key, now: 102 * Self.second))
    // If the question fails, the expired confirmation counts.
    #expect(machine.touch(self.ann, self.key, now: 200 * Self.second))
    machine.settle(self.ann, .unreachable, now: 201 * Self.second)
    #expect(machine.hasLapsed(self.ann, self.key, now: 201 * Self.second))
    #expect(machine.touch(self.ann, self.key, now: 204 * Self.second))
    #expect(machine.hasLapsed(self.ann, self.key, now: 204 * Self.second))
  }

  @Test("A cancelled caller gets no answer")
  func cancelled() {
    let machine = Machine()
    _ = machine.request(self.ann, self.key, 1, "gone", now: 0)
    _ = machine.request(self.ann, self.key, 2, "there", now: 0)
    #expect(machine.cancel(self.ann, 1) == "gone")
    #expect(machine.cancel(self.ann, 1) == nil)
    #expect(machine.settle(self.ann, .absent, now: 0).map(\.waiter) == ["there"])
  }

  @Test("The least recently used confirmations are dropped at the limit, but never pending questions")
  func bounded() throws {
    var limits = PrincipalConfirmationLimits()
    limits.principalsMax = 16
    limits.concurrentLookupsMax = 8
    let machine = Machine(limits)
    for number in 0..<16 {
      let path = path("/p\(number)")
      #expect(machine.request(path, self.key, UInt64(number), "w", now: Int64(number)) == .wait(asks: true))
      machine.settle(path, .found(keyID: self.key, lifetime: 30 * Self.second), now: Int64(number))
    }
    // The first caller is active again, so the second is now the oldest.
    _ = machine.request(path("/p0"), self.key, 100, "w", now: 100)
    _ = machine.request(self.ann, self.key, 101, "w", now: 101)
    #expect(machine.count <= 16)
    #expect(machine.standing(path("/p0"), self.key, now: 102) == .confirmed)
    #expect(machine.standing(path("/p1"), self.key, now: 102) == nil)
    // Seven more questions can be pending, and then no more.
    for number in 0..<7 {
      let path = path("/q\(number)")
      #expect(machine.request(path, self.key, UInt64(200 + number), "w", now: 200) == .wait(asks: true))
    }
    #expect(machine.request(path("/more"), self.key, 300, "w", now: 300) == .now(.busy))
    #expect(machine.count <= 16)
    #expect(machine.settle(self.ann, .absent, now: 301).map(\.waiter) == ["w"])
    #expect(machine.request(path("/more"), self.key, 302, "w", now: 302) == .wait(asks: true))
  }

  @Test("A caller that is refused because too many questions are pending displaces no confirmed one")
  func refusedWhenFull() {
    var limits = PrincipalConfirmationLimits()
    limits.principalsMax = 16
    limits.concurrentLookupsMax = 2
    let machine = Machine(limits)
    let confirmed = (0..<14).map { path("/p\($0)") }
    for caller in confirmed {
      _ = machine.request(caller, self.key, 1, "", now: 0)
      machine.settle(caller, .found(keyID: self.key, lifetime: limits.lifetimeMax), now: 0)
    }
    for number in 0..<2 { #expect(machine.request(path("/q\(number)"), self.key, 1, "", now: 1) == .wait(asks: true)) }
    for number in 0..<20 { #expect(machine.request(path("/r\(number)"), self.key, 1, "", now: 2) == .now(.busy)) }
    #expect(confirmed.allSatisfy { machine.standing($0, self.key, now: 3) == .confirmed })
    #expect(machine.count == 16)
  }

  @Test("Principals below one directory use at most half of the space")
  func parts() {
    var limits = PrincipalConfirmationLimits()
    limits.concurrentLookupsMax = 4
    limits.principalsMax = 8
    let machine = Machine(limits)
    func site(_ number: Int) -> TreePath { path("/site/people/p\(number)") }
    // No process of that directory answers.
    for number in 0..<2 {
      #expect(machine.request(site(number), self.key, UInt64(number), "", now: 0) == .wait(asks: true))
    }
    #expect(machine.request(site(2), self.key, 2, "", now: 0) == .now(.busy))
    #expect(!machine.touch(site(3), self.key, now: 0))
    for (number, other) in ["/other/ann", "/bob"].enumerated() {
      #expect(machine.request(path(other), self.key, UInt64(10 + number), "", now: 0) == .wait(asks: true))
      machine.settle(path(other), .found(keyID: self.key, lifetime: limits.lifetimeMax), now: 0)
    }
    // From now on they answer.
    for number in 0..<2 { machine.settle(site(number), .found(keyID: self.key, lifetime: limits.lifetimeMax), now: 0) }
    for number in 2..<50 {
      _ = machine.request(site(number), self.key, UInt64(100 + number), "", now: Int64(number))
      machine.settle(site(number), .found(keyID: self.key, lifetime: limits.lifetimeMax), now: Int64(number))
    }
    #expect(machine.count <= 6)
    for other in ["/other/ann", "/bob"] { #expect(machine.standing(path(other), self.key, now: 50) == .confirmed) }
  }

  @Test("Stopping returns all waiting callers")
  func stops() {
    let machine = Machine()
    _ = machine.request(self.ann, self.key, 1, "first", now: 0)
    #expect(machine.stop() == ["first"])
    #expect(machine.settle(self.ann, .absent, now: 0).isEmpty)
  }
}
