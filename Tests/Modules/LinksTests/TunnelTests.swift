// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import Links

@Suite("Tunnels")
struct TunnelTests {
  private let start = ContinuousClock.now
  private let caller = path("/people/ann")
  private let target = path("/site/nas1")

  private func tokens() -> TunnelBroker.Tokens { .init(caller: LinkToken(), target: LinkToken()) }

  @Test("A tunnel has two ends, which connect once each, in any order")
  func ends() throws {
    for isCallerFirst in [true, false] {
      var table = TunnelTable(LinkLimits())
      let tokens = self.tokens()
      try table.prepareTunnel(tokens, for: self.caller, to: self.target, now: self.start)
      let (one, other) = isCallerFirst ? (tokens.caller, tokens.target) : (tokens.target, tokens.caller)
      let arrival = table.arrived(one, now: self.start)
      let first = try #require(arrival)
      #expect(!first.isSecond)
      let again = table.arrived(one, now: self.start)
      #expect(again == nil)
      let last = table.arrived(other, now: self.start)
      let second = try #require(last)
      #expect(second.isSecond && second.number == first.number && second.caller == self.caller)
      let stranger = table.arrived(LinkToken(), now: self.start)
      #expect(stranger == nil)
      table.ended(second.number)
      #expect(table.tunnels.isEmpty)
    }
  }

  @Test("A tunnel is abandoned if its ends do not connect in time")
  func expiry() throws {
    var table = TunnelTable(LinkLimits())
    let tokens = self.tokens()
    try table.prepareTunnel(tokens, for: self.caller, to: self.target, now: self.start)
    let late = table.arrived(tokens.caller, now: self.start + .seconds(11))
    #expect(late == nil)
    #expect(table.tunnels.isEmpty)
    try table.prepareTunnel(self.tokens(), for: self.caller, to: self.target, now: self.start)
    let (early, expired) = (
      table.removeExpired(now: self.start + .seconds(9)), table.removeExpired(now: self.start + .seconds(11))
    )
    #expect(early.isEmpty && expired.count == 1)
  }

  @Test("Tunnels are limited for each principal and in total")
  func limits() throws {
    var limits = LinkLimits()
    (limits.tunnelCountOfPrincipalMax, limits.tunnelCountMax) = (2, 3)
    var table = TunnelTable(limits)
    let first = self.tokens()
    try table.prepareTunnel(first, for: self.caller, to: self.target, now: self.start)
    try table.prepareTunnel(self.tokens(), for: self.caller, to: self.target, now: self.start)
    #expect(throws: LinkError.limitReached("tunnels", limit: 2)) {
      try table.prepareTunnel(self.tokens(), for: self.caller, to: self.target, now: self.start)
    }
    let other = path("/people/ben")
    try table.prepareTunnel(self.tokens(), for: other, to: self.target, now: self.start)
    #expect(throws: LinkError.limitReached("tunnels", limit: 3)) {
      try table.prepareTunnel(self.tokens(), for: other, to: self.target, now: self.start)
    }
    table.cancelIfUnused(first)
    try table.prepareTunnel(self.tokens(), for: self.caller, to: self.target, now: self.start)
  }

  @Test("The connection of an abandoned tunnel is closed, even if the next tunnel is refused")
  func abandonedEnd() throws {
    var limits = LinkLimits()
    (limits.tunnelCountOfPrincipalMax, limits.tunnelSetupTimeout) = (1, .milliseconds(100))
    let broker = TunnelBroker(limits)
    let joined = try Self.openTunnel(for: self.caller, endCount: 2, through: broker)
    let waiting = try Self.openTunnel(for: path("/people/ben"), endCount: 1, through: broker)
    defer { for channel in joined + waiting { Self.end(channel) } }
    let deadline = ContinuousClock.now + .seconds(60)
    while waiting[0].isActive, .now < deadline {
      #expect(throws: LinkError.limitReached("tunnels", limit: 1)) {
        try broker.prepareTunnel(for: self.caller, to: self.target)
      }
    }
    #expect(!waiting[0].isActive && joined.allSatisfy(\.isActive))
  }

  /// Opens a tunnel, of which one or both ends connect. Timeouts of these connections never end.
  private static func openTunnel(
    for caller: TreePath, endCount: Int, through broker: TunnelBroker
  ) throws -> [EmbeddedChannel] {
    while true {
      let tokens = try broker.prepareTunnel(for: caller, to: path("/site/nas1"))
      let channels = (0..<endCount).map { _ in EmbeddedChannel() }
      for channel in channels { try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait() }
      if zip(channels, [tokens.caller, tokens.target]).allSatisfy({ broker.acceptEnd($0, $1) }) { return channels }
      // The machine is busy, and the tunnel has expired before an end connected.
      for channel in channels { self.end(channel) }
    }
  }

  private static func end(_ channel: EmbeddedChannel) { _ = try? channel.finish(acceptAlreadyClosed: true) }
}

@Suite("The broker's memory")
struct ReachabilityHistoryTests {
  private let start = ContinuousClock.now

  @Test("Help is used at once where it was needed before, and not requested again soon after a failure")
  func memory() throws {
    var memory = ReachabilityHistory()
    let process = path("/site/nas1")
    #expect(memory.brokerDelay(for: process) == LinkLimits.brokerDelay)
    memory.reached(process, with: .brokered)
    #expect(memory.brokerDelay(for: process) == .zero)
    memory.reached(process, with: .dialled)
    #expect(memory.brokerDelay(for: process) == LinkLimits.brokerDelay)
    var now = self.start
    for rest in [250, 500, 1_000, 2_000, 4_000, 8_000, 8_000] {
      #expect(memory.retryDelay(for: process, now: now) == .zero)
      // Concurrent requests count once.
      for _ in 0..<2 { memory.failed(process, now: now, LinkLimits()) }
      #expect(memory.retryDelay(for: process, now: now) == .milliseconds(rest))
      now += .milliseconds(rest)
    }
  }

  @Test("A relay's answer is kept for a while, and a timeout is not an answer")
  func answers() {
    var answers = RelayAnswers()
    let (relay, process) = (path("/node1"), path("/site/nas1"))
    let refusal = StatusDetails(code: .unavailable, message: "", reason: "PROCESS_NOT_CONNECTED")
    answers.record(refusal, from: relay, about: process, now: self.start)
    answers.record(StatusDetails(code: .deadlineExceeded, message: ""), from: relay, about: process, now: self.start)
    #expect(answers.answer(about: process, now: self.start) == "/site/nas1 is not connected to /node1")
    #expect(answers.answer(about: process, now: self.start + RelayAnswers.lifetime) == nil)
    #expect(answers.answer(about: relay, now: self.start) == nil)
  }
}

@Suite("Permanent connections to other processes")
struct UplinkTests {
  private let start = ContinuousClock.now
  private var random = SeededRandom()

  private static func place(_ path: String) throws -> KnownProcess {
    KnownProcess(path: try TreePath(parsing: path), addresses: [try NetworkAddress(parsing: "10.0.0.1:1")])
  }

  private mutating func isQuiet(
    _ machine: inout OutboundLinkPlanner, _ wanted: OutboundLinks.CandidatePeers, _ now: ContinuousClock.Instant
  ) -> Bool { machine.chooseProcessesToDial(wanted, now: now, using: &self.random).isEmpty }

  @Test("A process connects to each one beside it, and to some in the nearest reachable directory above")
  mutating func choice() throws {
    var machine = OutboundLinkPlanner(LinkLimits())
    let (parent, root) = (try ["/a/n1", "/a/n2", "/a/n3"].map { try Self.place($0) }, [try Self.place("/n1")])
    let sibling = try Self.place("/a/b/n2")
    let wanted = OutboundLinks.CandidatePeers(siblings: [sibling], ancestors: [parent, root])
    let first = machine.chooseProcessesToDial(wanted, now: self.start, using: &self.random)
    #expect(first.contains(sibling) && first.contains(root[0]) && first.count == 4)
    #expect(first.count { parent.contains($0) } == 2)
    // All connections are being made.
    let isQuiet = self.isQuiet(&machine, wanted, self.start)
    #expect(isQuiet)
    // One connection to the parent directory fails. The other process is next, and the first one follows after a
    // pause.
    let failed = try #require(first.first { parent.contains($0) })
    machine.ended(failed.path, wasOpen: false, now: self.start, using: &self.random)
    let second = machine.chooseProcessesToDial(wanted, now: self.start, using: &self.random)
    #expect(second == parent.filter { !first.contains($0) })
    machine.ended(second[0].path, wasOpen: false, now: self.start, using: &self.random)
    let waits = self.isQuiet(&machine, wanted, self.start + .milliseconds(249))
    #expect(waits)
    let third = machine.chooseProcessesToDial(wanted, now: self.start + .milliseconds(501), using: &self.random)
    #expect(third.count == 1)
  }

  @Test("While no process above answers, further ones are dialled before the first dials time out")
  mutating func stalled() throws {
    var machine = OutboundLinkPlanner(LinkLimits())
    let wanted = OutboundLinks.CandidatePeers(siblings: [], ancestors: [try (1...5).map { try Self.place("/n\($0)") }])
    let counts = (0..<4).map {
      machine.chooseProcessesToDial(wanted, now: self.start + .seconds($0), using: &self.random).count
    }
    #expect(counts == [2, 2, 1, 0])
  }

  @Test("After a while, a process connects to each directory below that does not connect to it")
  mutating func below() throws {
    let limits = LinkLimits()
    var machine = OutboundLinkPlanner(limits)
    let sites = [try ["/a/n1", "/a/n2"].map { try Self.place($0) }, [try Self.place("/b/n1")]]
    let wanted = OutboundLinks.CandidatePeers(siblings: [], ancestors: [], isolated: sites)
    let waits = self.isQuiet(&machine, wanted, self.start)
    #expect(waits)
    let first = machine.chooseProcessesToDial(wanted, now: self.start + limits.descendantDialDelay, using: &self.random)
    #expect(first.count == 2 && first.contains(sites[1][0]))
    let isQuiet = self.isQuiet(&machine, wanted, self.start + limits.descendantDialDelay)
    #expect(isQuiet)
    // The other process of the first directory is next.
    let failed = try #require(first.first { sites[0].contains($0) })
    machine.ended(failed.path, wasOpen: false, now: self.start + limits.descendantDialDelay, using: &self.random)
    let second = machine.chooseProcessesToDial(
      wanted, now: self.start + limits.descendantDialDelay, using: &self.random)
    #expect(second == sites[0].filter { $0 != failed })
  }

  @Test("The number of processes below that are dialled at a time is limited, however long each attempt takes")
  mutating func manyBelow() throws {
    let limits = LinkLimits()
    var machine = OutboundLinkPlanner(limits)
    let sites = try (0..<100).map { [try Self.place("/s\($0)/n1")] }
    let wanted = OutboundLinks.CandidatePeers(siblings: [], ancestors: [], isolated: sites)
    let waits = self.isQuiet(&machine, wanted, self.start)
    #expect(waits)
    let now = self.start + limits.descendantDialDelay
    let first = machine.chooseProcessesToDial(wanted, now: now, using: &self.random)
    #expect(first.count == LinkLimits.descendantDialCountMax)
    // All attempts still run, one of them to a directory that has connected by itself.
    let others = sites.filter { $0 != [first[0]] }
    let rest = OutboundLinks.CandidatePeers(siblings: [], ancestors: [], isolated: others)
    let isQuiet = self.isQuiet(&machine, rest, now + .seconds(1))
    #expect(isQuiet)
    for place in first.prefix(3) { machine.ended(place.path, wasOpen: false, now: now, using: &self.random) }
    let second = machine.chooseProcessesToDial(rest, now: now, using: &self.random)
    #expect(second.count == 3 && second.allSatisfy { !first.contains($0) })
  }

  @Test(
    "Pauses after failures are random and double up to a limit, and a success shortens them again")
  mutating func pauses() throws {
    var machine = OutboundLinkPlanner(LinkLimits())
    let place = try Self.place("/n1")
    let wanted = OutboundLinks.CandidatePeers(siblings: [place], ancestors: [])
    var now = self.start
    let begun = machine.chooseProcessesToDial(wanted, now: now, using: &self.random)
    #expect(begun == [place])
    for count in 0..<9 {
      machine.ended(place.path, wasOpen: false, now: now, using: &self.random)
      let most = min(LinkLimits.initialRedialPause * (1 << count), LinkLimits.redialPauseMax)
      var pause = Duration.zero
      while machine.chooseProcessesToDial(wanted, now: now + pause, using: &self.random).isEmpty {
        pause += .milliseconds(10)
      }
      #expect(pause >= most / 2 && pause <= most + .milliseconds(10), "\(count): \(pause)")
      now += pause
    }
    machine.ended(place.path, wasOpen: false, now: now, using: &self.random)
    now += LinkLimits.redialPauseMax
    let last = machine.chooseProcessesToDial(wanted, now: now, using: &self.random)
    machine.ended(place.path, wasOpen: true, now: now, using: &self.random)
    let next = machine.chooseProcessesToDial(wanted, now: now + LinkLimits.initialRedialPause, using: &self.random)
    #expect(last == [place] && next == [place])
  }

  @Test("After the loss of the only process above, pauses grow only when a restart would be over")
  mutating func restartAbove() throws {
    var machine = OutboundLinkPlanner(LinkLimits())
    let place = try Self.place("/n1")
    let wanted = OutboundLinks.CandidatePeers(siblings: [], ancestors: [[place]])
    var dials: [Int] = []
    for second in 0..<90 {
      let now = self.start + .seconds(second)
      if machine.chooseProcessesToDial(wanted, now: now, using: &self.random).isEmpty { continue }
      dials.append(second)
      machine.ended(place.path, wasOpen: second == 0, now: now, using: &self.random)
    }
    #expect(dials.starts(with: 0...30) && dials.count < 45)
  }
}
