// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing
import Transport
import Trust

@Suite("The search for a leader")
struct LeaderSearchTests {
  typealias Place = ClusterEndpoints.Endpoint

  private static func place(_ number: Int, path: String? = nil, isNamed: Bool = true) throws -> Place {
    let address = try NetworkAddress(host: "10.0.0.\(number)", port: 7000)
    return Place(path: isNamed ? try TreePath(parsing: path ?? "/node\(number)") : nil, address: address)
  }

  private static func hint(_ number: Int, isKnownBy addressCount: Int = 1) throws -> KnownProcess {
    let place = try Self.place(number)
    return KnownProcess(
      path: try TreePath(parsing: "/node\(number)"), addresses: addressCount == 0 ? [] : [place.address])
  }

  let a: Place
  let b: Place
  let c: Place
  var directory: ClusterEndpoints
  var search = LeaderSearch()

  init() throws {
    self.a = try Self.place(1)
    self.b = try Self.place(2)
    self.c = try Self.place(3)
    self.directory = ClusterEndpoints([self.a, self.b, self.c])
  }

  private mutating func failed(_ place: Place) -> LeaderSearch.Pause {
    self.directory.failed(place)
    return self.search.connectionFailed(place, in: self.directory)
  }

  private mutating func refused(_ place: Place) -> LeaderSearch.Pause {
    self.directory.failed(place)
    return self.search.refusedCredential(place, in: self.directory)
  }

  private mutating func declined(_ place: Place, leader: KnownProcess? = nil) -> LeaderSearch.Pause {
    self.directory.declined(place, leader: leader)
    return self.search.declined(place, leader: leader, in: self.directory)
  }

  private mutating func next() -> Place? { self.search.nextCycling(in: self.directory) }

  @Test("calls go to the leader that renews leases, although a follower has served a read")
  mutating func preferredLeader() throws {
    self.directory.served(self.a)
    self.directory.preferLeader(try TreePath(parsing: "/node3"))
    #expect(self.search.nextCycling(in: self.directory) == self.c)
  }

  @Test("A call that was sent before the leader was chosen does not undo that choice")
  mutating func olderCall() throws {
    let selection = self.directory.selectionCount
    self.directory.preferLeader(try TreePath(parsing: "/node3"))
    self.directory.served(self.a, sentAt: selection)
    #expect(self.directory.current == self.c)
    self.directory.served(self.a, sentAt: self.directory.selectionCount)
    #expect(self.directory.current == self.a)
  }

  @Test("The search starts at the profile's first process, and stays there until it fails")
  mutating func beginning() {
    #expect(self.next() == self.a)
    #expect(self.next() == self.a)
  }

  @Test("Unreachable processes are skipped at once, and a pause follows when all have failed")
  mutating func outage() {
    #expect(self.next() == self.a)
    #expect(self.failed(self.a) == .none)
    #expect(self.next() == self.b)
    #expect(self.failed(self.b) == .none)
    #expect(self.next() == self.c)
    #expect(self.failed(self.c) == .outage)
    // Start again from the beginning.
    #expect(self.next() == self.a)
  }

  @Test("A refusal is final once half of the processes have refused and none has accepted the caller")
  mutating func refusal() {
    #expect(self.next() == self.a)
    #expect(self.failed(self.a) == .none)
    #expect(self.failed(self.b) == .none)
    #expect(self.refused(self.c) == .outage)
    #expect(!self.search.isCredentialRefused)

    #expect(self.next() != nil)
    #expect(self.refused(self.b) == .none)
    #expect(self.failed(self.a) == .none)
    #expect(self.refused(self.c) == .outage)
    #expect(self.search.isCredentialRefused)

    #expect(self.next() != nil)
    #expect(self.refused(self.b) == .none)
    #expect(self.declined(self.a) == .election(round: 2))
    #expect(self.refused(self.c) == .election(round: 2))
    #expect(!self.search.isCredentialRefused)
  }

  @Test("A redirect is followed at once")
  mutating func redirect() throws {
    #expect(self.next() == self.a)
    #expect(self.declined(self.a, leader: try Self.hint(3)) == .none)
    #expect(self.next() == self.c)
    self.directory.served(self.c)
    // Other calls start at the new leader.
    var other = LeaderSearch()
    #expect(other.nextCycling(in: self.directory) == self.c)
  }

  @Test("An answer without a leader causes a short pause, longer in each round")
  mutating func election() {
    #expect(self.next() == self.a)
    #expect(self.declined(self.a) == .election(round: 0))
    #expect(self.next() == self.b)
    #expect(self.declined(self.b) == .election(round: 0))
    #expect(self.next() == self.c)
    #expect(self.failed(self.c) == .election(round: 0))
    #expect(self.next() == self.a)
    #expect(self.declined(self.a) == .election(round: 1))
  }

  @Test("The search does not return to a dead leader that other processes still name")
  mutating func staleHint() throws {
    self.directory.served(self.a)
    #expect(self.next() == self.a)
    #expect(self.failed(self.a) == .none)
    #expect(self.next() == self.b)
    #expect(self.declined(self.b, leader: try Self.hint(1)) == .election(round: 0))
    #expect(self.next() == self.c)
    #expect(self.declined(self.c, leader: try Self.hint(1)) == .election(round: 0))
    // In the next round the leader may be running again.
    #expect(self.next() == self.a)
    #expect(self.failed(self.a) == .none)
  }

  @Test("Each process is asked once per round, however many addresses it has")
  mutating func addresses() throws {
    let second = try Self.place(9, path: "/node1")
    self.directory = ClusterEndpoints([self.a, second, self.b])
    #expect(self.next() == self.a)
    #expect(self.declined(self.a) == .election(round: 0))
    #expect(self.next() == self.b)
    #expect(self.declined(self.b) == .election(round: 0))
    #expect(self.next() == self.a)
    // After a failure at one address, the next one is tried.
    #expect(self.failed(self.a) == .none)
    #expect(self.next() == self.b)
    #expect(self.failed(self.b) == .none)
    #expect(self.next() == second)
  }

  @Test("A process at an address without a name is recognized once it has answered")
  mutating func identity() throws {
    let nameless = try Self.place(1, isNamed: false)
    self.directory = ClusterEndpoints([nameless, self.b])
    self.directory.reached(nameless, process: try TreePath(parsing: "/node1"))
    #expect(self.next() == nameless)
    #expect(self.declined(nameless, leader: try Self.hint(2)) == .none)
    #expect(self.next() == self.b)
    #expect(self.declined(self.b, leader: try Self.hint(1)) == .election(round: 0))
    // There is no second connection to the same process.
    #expect(self.directory.endpointsInOrder.count == 2)
  }

  @Test("The process at an address is forgotten together with the address")
  mutating func formerIdentity() throws {
    let (first, second) = (try Self.place(10, isNamed: false), try Self.place(11, isNamed: false))
    self.directory.served(self.a)
    for place in [first, second] {
      _ = self.directory.addAddresses([place.address])
      self.directory.reached(place, process: try TreePath(parsing: "/node9"))
      #expect(self.directory.processPath(of: place) != nil)
    }
    self.directory.forget(first)
    #expect(self.directory.processPath(of: first) == nil)
    // Newer addresses take the room of the second one.
    for number in 12..<100 { self.directory.learn(try Self.hint(number)) }
    #expect(!self.directory.endpointsInOrder.contains(second) && self.directory.processPath(of: second) == nil)
  }

  @Test("A redirect without a usable address is ignored")
  mutating func emptyHint() throws {
    #expect(self.next() == self.a)
    #expect(self.declined(self.a, leader: try Self.hint(7, isKnownBy: 0)) == .election(round: 0))
    #expect(self.next() == self.b)
    // A process that names itself causes no loop, either.
    #expect(self.declined(self.b, leader: try Self.hint(2)) == .election(round: 0))
    #expect(self.next() == self.c)
  }

  @Test("After a limited number of redirects the search pauses")
  mutating func endlessHints() throws {
    var place = self.a
    var count = 0
    #expect(self.next() == place)
    for number in 10..<60 {
      guard self.declined(place, leader: try Self.hint(number)) == .none else { break }
      count += 1
      let next = self.next()
      place = try #require(next)
      let expected = try Self.place(number)
      #expect(place == expected)
    }
    #expect(count == LeaderSearch.redirectsPerRoundMax)
  }

  @Test("Learned processes are limited in number, and neither the profile's nor the leader is dropped")
  mutating func bounded() throws {
    let first = try Self.place(10)
    self.directory.declined(self.a, leader: try Self.hint(10))
    self.directory.served(first)
    for number in 11..<200 { self.directory.declined(self.b, leader: try Self.hint(number)) }
    let order = self.directory.endpointsInOrder
    #expect(order.count == 3 + ClusterEndpoints.learnedCountMax)
    #expect(order.first == first)
    #expect(Set([self.a, self.b, self.c]).isSubset(of: order))
  }

  @Test("Processes that the cluster above no longer names are dropped, except the profile's")
  mutating func renewal() throws {
    let (gone, stays) = (try Self.place(10), try Self.place(11))
    for number in 10...11 { self.directory.declined(self.a, leader: try Self.hint(number)) }
    self.directory.served(gone)
    #expect(self.directory.current == gone)
    self.directory.replaceProcesses([try Self.hint(11), try Self.hint(12)])
    let expected = [self.a, self.b, self.c, stays, try Self.place(12)]
    #expect(Set(self.directory.endpointsInOrder) == Set(expected) && self.directory.endpointsInOrder.count == 5)
    #expect(self.directory.current != gone && self.directory.current != nil)
  }

  @Test("A search restarts at the leader that another call has found")
  mutating func finding() throws {
    #expect(self.next() == self.a)
    #expect(self.declined(self.a) == .election(round: 0))
    self.directory.served(self.c)
    #expect(self.next() == self.c)
    // An outdated redirect does not lead other calls away from there.
    self.directory.declined(self.b, leader: try Self.hint(1))
    #expect(self.directory.current == self.c)
  }

  @Test("A silent process gets little time, and none while others are untried")
  mutating func patience() throws {
    #expect(self.directory.dialTimeout(for: self.a) == ClusterEndpoints.dialTimeout)
    self.directory.failed(self.a, wasSilent: true)
    #expect(self.directory.dialTimeout(for: self.a) == ClusterEndpoints.unresponsiveDialTimeout)
    self.directory.declined(self.b, leader: try Self.hint(1))
    #expect(self.directory.current != self.a)
    self.directory.reached(self.a, process: try TreePath(parsing: "/node1"))
    #expect(self.directory.dialTimeout(for: self.a) == ClusterEndpoints.dialTimeout)
    let alone = ClusterEndpoints([self.a])
    #expect(alone.dialTimeout(for: self.a) == nil)
  }

  @Test("A search without any process fails")
  func nobody() {
    var search = LeaderSearch()
    let place = search.nextCycling(in: ClusterEndpoints([]))
    #expect(place == nil)
  }
}

@Suite("Redirects to the leader")
struct LeaderHintTests {
  private func hint(_ metadata: [String: String], _ reason: BlocktreeError.Reason = .notLeader) -> KnownProcess? {
    KnownProcess(leaderIn: BlocktreeError(code: .unavailable, reason: reason, message: "", metadata: metadata))
  }

  @Test("A redirect is read from the error's metadata")
  func parsing() throws {
    let hint = try #require(self.hint(["leader": "/node2", "addresses": "10.0.0.2:7001, [::1]:7001"]))
    #expect(hint.path.description == "/node2")
    #expect(hint.addresses.map(\.description) == ["10.0.0.2:7001", "[::1]:7001"])
    #expect(self.hint(["leader": "/node2"])?.addresses == [])
  }

  @Test("A malformed redirect is ignored, and its length is limited")
  func malformed() {
    #expect(self.hint([:]) == nil)
    #expect(self.hint(["leader": "node2"]) == nil)
    #expect(self.hint(["leader": "/node2"], .notServing) == nil)
    #expect(self.hint(["leader": "/node2", "addresses": "nonsense,,:0,10.0.0.2:7001"])?.addresses.count == 1)
    let many = (1...100).map { "10.0.0.\($0):7001" }.joined(separator: ",")
    #expect(
      self.hint(["leader": "/node2", "addresses": many])?.addresses.count == ClusterEndpoints.addressesPerHintMax)
  }
}

@Suite("Retries while there is no leader")
struct ElectionRetryTests {
  let now = RetrySchedule.Instant.now
  let declined = BlocktreeError(code: .unavailable, reason: .notLeader, message: "", retry: .elsewhere)

  private func delay(
    _ schedule: inout RetrySchedule, _ pause: LeaderSearch.Pause, after error: BlocktreeError? = nil,
    wasSent: Bool = true, isRepeatable: Bool = false, at time: Duration = .zero
  ) -> Duration? {
    var random = SeededRandom()
    return schedule.delay(
      after: error ?? self.declined, wasSent: wasSent, isRepeatable: isRepeatable, pause: pause, now: self.now + time,
      using: &random)
  }

  @Test("Even unrepeatable requests are retried, because the process has done nothing")
  func undone() {
    var schedule = RetrySchedule(timeout: .seconds(10), patience: .zero, now: self.now)
    #expect(self.delay(&schedule, .none) == .zero)
    let broken = BlocktreeError(code: .unavailable, message: "", retry: .elsewhere)
    #expect(self.delay(&schedule, .none, after: broken) == nil)
    #expect(self.delay(&schedule, .none, after: broken, isRepeatable: true) == .zero)
  }

  @Test("A call that a process does not know is retried at the others, and fails if none knows it")
  func unknownCall() {
    var schedule = RetrySchedule(timeout: .seconds(10), patience: .zero, now: self.now)
    let unknown = BlocktreeError(code: .unimplemented, message: "")
    #expect(self.delay(&schedule, .none, after: unknown) == .zero)
    #expect(self.delay(&schedule, .election(round: 0), after: unknown) != nil)
    #expect(self.delay(&schedule, .outage, after: unknown, isRepeatable: true) == nil)
    #expect(unknown.canTryOtherProcess)
  }

  @Test("Pauses are short, and never long")
  func short() throws {
    var schedule = RetrySchedule(timeout: .seconds(10), patience: .zero, now: self.now)
    for round in 0..<100 {
      let delay = try #require(self.delay(&schedule, .election(round: round)))
      let step = min(RetrySchedule.initialElectionDelay * (1 << min(round, 10)), RetrySchedule.maxElectionDelay)
      #expect(delay >= step * 0.5 && delay <= step)
    }
    #expect(self.delay(&schedule, .election(round: 1000)) != nil)
  }

  @Test("Retries end at the call's timeout, or after a long one if the call has none")
  func bounded() {
    var timed = RetrySchedule(timeout: .seconds(10), patience: .zero, now: self.now)
    #expect(self.delay(&timed, .election(round: 9), at: .seconds(9)) != nil)
    #expect(self.delay(&timed, .election(round: 9), at: .seconds(10)) == nil)
    #expect(self.delay(&timed, .none, at: .seconds(10)) == nil)

    var endless = RetrySchedule(timeout: nil, patience: .zero, now: self.now)
    #expect(self.delay(&endless, .election(round: 0)) != nil)
    let almost = RetrySchedule.defaultLeaderWaitTimeout - .milliseconds(1)
    #expect(self.delay(&endless, .election(round: 9), at: almost) != nil)
    #expect(self.delay(&endless, .election(round: 9), at: RetrySchedule.defaultLeaderWaitTimeout) == nil)
    var impatient = RetrySchedule(timeout: nil, patience: .zero, electionPatience: .seconds(5), now: self.now)
    #expect(self.delay(&impatient, .election(round: 0)) != nil)
    #expect(self.delay(&impatient, .election(round: 9), at: .seconds(4)) != nil)
    #expect(self.delay(&impatient, .election(round: 9), at: .seconds(5)) == nil)
    // A process that accepted the request in between restarts the time limit.
    let broken = BlocktreeError(code: .unavailable, message: "", retry: .elsewhere)
    #expect(self.delay(&endless, .none, after: broken, isRepeatable: true, at: almost) == .zero)
    #expect(self.delay(&endless, .election(round: 9), at: RetrySchedule.defaultLeaderWaitTimeout) != nil)
  }

  @Test("A request that was not sent goes to another process after any error")
  func unsent() {
    var schedule = RetrySchedule(timeout: .seconds(10), patience: .zero, now: self.now)
    let refused = BlocktreeError(code: .unauthenticated, reason: .credentialRefused, message: "")
    #expect(self.delay(&schedule, .none, after: refused, wasSent: false) == .zero)
    #expect(self.delay(&schedule, .outage, after: refused, wasSent: false) == nil)
  }
}
