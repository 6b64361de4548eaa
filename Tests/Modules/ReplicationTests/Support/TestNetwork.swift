// SPDX-License-Identifier: Apache-2.0

import Raft
import Replication
import SectorStore
import Support
import TestSupport

/// A network between the drivers of one process. Two threads deliver messages, possibly late, twice, out of order or
/// not at all.
final class TestNetwork: Sendable {
  struct Weather: Sendable {
    var lossPercent = 0
    var repetitionPercent = 0
    /// Whether all appends are lost. A leader then keeps its role, but cannot commit.
    var losesAppends = false
    /// In microseconds.
    var delay = 0...200
  }

  struct Route: Hashable, Sendable {
    var from: MemberID
    var to: MemberID
  }

  /// Numbers of messages to one receiver.
  struct SentCounts: Sendable {
    var heartbeats = 0
    /// Includes empty appends.
    var appends = 0
  }

  private struct Letter: Sendable {
    var due: UInt64
    var route: Route
    var message: Message
    var payloads: [LogPayload?]
  }

  private struct State: Sendable {
    /// Sorted by due time, latest first.
    var letters: [Letter] = []
    var drivers: [MemberID: (driver: ReplicaDriver, configuration: StoreConfiguration)] = [:]
    var cuts: Set<Route> = []
    var weather = Weather()
    var generator: SeededRandom
    var isStopped = false
    var threadCount = 0
    /// Bytes of blocks in the largest append so far.
    var largestAppend = 0
    /// Non-empty appends by receiver, in the order of sending.
    var appends: [MemberID: [(term: Term, after: Raft.LogIndex, count: Int)]] = [:]
    var sentCounts: [MemberID: SentCounts] = [:]
  }

  private let state: ConditionLock<State>

  init(seed: UInt64) { self.state = ConditionLock(State(generator: SeededRandom(seed: seed))) }

  func start() -> Bool {
    for _ in 0..<2 {
      self.state.withLock { $0.threadCount += 1 }
      guard WorkerThread.start({ self.run() }) else {
        self.state.withLock { $0.threadCount -= 1 }
        return false
      }
    }
    return true
  }

  func stop() {
    self.state.withLock { $0.isStopped = true }
    self.state.wakeAll()
    self.state.wait { $0.threadCount > 0 ? nil : () }
  }

  // MARK: Connections and faults

  func connect(_ driver: ReplicaDriver) {
    self.state.withLock { $0.drivers[driver.member] = (driver, driver.store.configuration) }
  }

  func disconnect(_ member: MemberID) { self.state.withLock { $0.drivers[member] = nil } }
  func setWeather(_ weather: Weather) { self.state.withLock { $0.weather = weather } }
  func heal() { self.state.withLock { $0.cuts = [] } }

  func cut(_ from: MemberID, _ to: MemberID) {
    self.state.withLock { _ = $0.cuts.insert(Route(from: from, to: to)) }
  }

  /// Cuts a member off from other members, in both directions.
  func isolate(_ member: MemberID, from others: [MemberID]) {
    for other in others where other != member {
      self.cut(member, other)
      self.cut(other, member)
    }
  }

  func appends(to member: MemberID) -> [(term: Term, after: Raft.LogIndex, count: Int)] {
    self.state.withLock { $0.appends[member] ?? [] }
  }

  func sentCounts(to member: MemberID) -> SentCounts { self.state.withLock { $0.sentCounts[member] ?? SentCounts() } }

  var largestAppend: Int { self.state.withLock { $0.largestAppend } }

  // MARK: Messages

  func link(from member: MemberID) -> some ReplicaTransport { Link(network: self, from: member) }

  private struct Link: ReplicaTransport {
    let network: TestNetwork
    let from: MemberID

    func send(_ message: Message, payloads: [LogPayload?], to member: MemberID) {
      self.network.post(message, payloads, Route(from: self.from, to: member))
    }

    func flush() {}
  }

  private func post(_ message: Message, _ payloads: [LogPayload?], _ route: Route) {
    let now = MonotonicClock.now.nanoseconds
    self.state.withLock { state in
      switch message.body {
      case .heartbeat: state.sentCounts[route.to, default: SentCounts()].heartbeats += 1
      case .append: state.sentCounts[route.to, default: SentCounts()].appends += 1
      default: break
      }
      if case .append(let after, let entries, _) = message.body, !entries.isEmpty {
        state.appends[route.to, default: []].append((message.term, after.index, entries.count))
        let byteCount = payloads.reduce(0) { sum, payload in
          guard case .change(let change) = payload else { return sum }
          return sum + change.blocks.reduce(0) { $0 + $1.bytes.count }
        }
        state.largestAppend = max(state.largestAppend, byteCount)
      }
      if case .append = message.body, state.weather.losesAppends { return }
      let copies = state.generator.chance(state.weather.repetitionPercent) ? 2 : 1
      for _ in 0..<copies where !state.generator.chance(state.weather.lossPercent) {
        let delay = UInt64(state.generator.number(state.weather.delay)) * 1_000
        let letter = Letter(due: now + delay, route: route, message: message, payloads: payloads)
        let place = state.letters.lastIndex { $0.due > letter.due }.map { $0 + 1 } ?? 0
        state.letters.insert(letter, at: place)
      }
    }
    self.state.wakeAll()
  }

  private enum Next {
    case stop
    case wait(UInt64)
    case deliver(Letter, to: ReplicaDriver, StoreConfiguration)
    case unreachable(MemberID, by: ReplicaDriver)
    case nothing
  }

  private func run() {
    loop: while true {
      switch self.state.withLock({ Self.next(&$0) }) {
      case .stop: break loop
      case .wait(let nanoseconds):
        self.state.wait(nanoseconds: nanoseconds) {
          $0.isStopped || ($0.letters.last?.due ?? .max) <= MonotonicClock.now.nanoseconds
        }
      case .deliver(let letter, let driver, let configuration):
        driver.receive(
          letter.message, payloads: letter.payloads.map { Self.travelled($0, configuration) }, from: letter.route.from)
      case .unreachable(let member, let driver): driver.reportUnreachable(member)
      case .nothing: break
      }
    }
    self.state.withLock { $0.threadCount -= 1 }
    self.state.wakeAll()
  }

  private static func next(_ state: inout State) -> Next {
    if state.isStopped { return .stop }
    guard let letter = state.letters.last else { return .wait(10_000_000) }
    let now = MonotonicClock.now.nanoseconds
    if letter.due > now { return .wait(letter.due - now) }
    state.letters.removeLast()
    let receiver = state.cuts.contains(letter.route) ? nil : state.drivers[letter.route.to]
    guard let receiver else {
      // Sometimes the sender notices that the receiver is unreachable.
      guard state.generator.chance(20), let sender = state.drivers[letter.route.from] else { return .nothing }
      return .unreachable(letter.route.to, by: sender.driver)
    }
    return .deliver(letter, to: receiver.driver, receiver.configuration)
  }

  /// The payload as its receiver gets it: encoded and decoded.
  private static func travelled(_ payload: LogPayload?, _ configuration: StoreConfiguration) -> LogPayload? {
    guard case .change(let change) = payload else { return payload }
    let blocks = change.blocks.reduce(into: [UInt8]()) { $0 += $1.bytes }
    return Change(encoded: change.encodedForMembers()[...], blocks: blocks[...], configuration: configuration).map {
      .change($0)
    }
  }
}
