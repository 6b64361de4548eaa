// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Support
package import Transport
package import Trust

/// The connections that this process dials and keeps open, so that other processes can call it even if they cannot dial
/// it. They lead to two processes above it, and to at most 32 others of its own directory.
///
/// When a process has moved, the processes below know only its former address, and dial it in vain. So it also dials
/// one process of each directory below from which it has no connection. Over that connection, the process below asks
/// for the new address.
///
/// A broken connection is dialled again after a short, random pause, which doubles with each failure. So when a process
/// returns that many others were connected to, they do not all dial it at once. Only a process that has just lost
/// its last connection upwards keeps the pause short.
package final class OutboundLinks: Sendable {
  /// The processes to which connections may be kept. ``OutboundLinks`` chooses some of them.
  package struct CandidatePeers: Sendable {
    package var siblings: [KnownProcess]
    /// The processes of each directory above, the nearest directory first.
    package var ancestors: [[KnownProcess]]
    /// The processes of each directory below that has no connection to this process.
    package var disconnectedDescendants: [[KnownProcess]]

    package init(siblings: [KnownProcess], ancestors: [[KnownProcess]], isolated: [[KnownProcess]] = []) {
      self.siblings = siblings
      self.ancestors = ancestors
      self.disconnectedDescendants = isolated
    }
  }

  private let dialer: Dialer
  private let connections: ServedConnections
  private let limits: LinkLimits
  private let candidatePeers: @Sendable () async -> CandidatePeers
  private let planner: Mutex<OutboundLinkPlanner>

  /// The longest time between two updates of the processes to choose from.
  private static let peerRefreshInterval = Duration.seconds(1)

  /// - Parameters:
  ///   - dialer: dials on an event loop of the server.
  ///   - connections: the server, which serves calls on the connections.
  ///   - wanted: returns the processes to which connections may be kept. Called repeatedly.
  package init(
    dialer: Dialer, connections: ServedConnections, limits: LinkLimits = LinkLimits(),
    wanted: @escaping @Sendable () async -> CandidatePeers
  ) {
    self.dialer = dialer
    self.connections = connections
    self.limits = limits
    self.candidatePeers = wanted
    self.planner = Mutex(OutboundLinkPlanner(limits))
  }

  /// The address of a process to which a connection is open.
  package func connectedAddress(of process: TreePath) -> NetworkAddress? {
    self.planner.withLock { $0.connectedAddress(of: process) }
  }

  /// Whether a connection to a process above is open.
  package var isConnectedToAncestor: Bool { self.planner.withLock { $0.isConnectedToAncestor } }

  /// Runs the connections until the task is cancelled. Call it once.
  package func run() async {
    await withDiscardingTaskGroup { group in
      let worker: Worker = Worker("connecting to other nodes", every: Self.peerRefreshInterval, startsAtOnce: true) {
        self.planner.withLock { $0.isDialDue(.now) }
      }
      await worker.run { _ in
        let wanted = await self.candidatePeers()
        var random = SystemRandomNumberGenerator()
        let places = self.planner.withLock { $0.chooseProcessesToDial(wanted, now: .now, using: &random) }
        for place in places { group.addTask { await self.connectUntilClosed(place) } }
        for channel in self.planner.withLock({ $0.unneededChannels() }) { channel.close(promise: nil) }
      }
      group.cancelAll()
    }
  }

  /// Opens one connection, and waits until it closes.
  private func connectUntilClosed(_ place: KnownProcess) async {
    var wasOpen = false
    for address in place.addresses where !Task.isCancelled && !wasOpen {
      wasOpen = await self.connectUntilClosed(place.path, at: address)
    }
    var random = SystemRandomNumberGenerator()
    self.planner.withLock { $0.ended(place.path, wasOpen: wasOpen, now: .now, using: &random) }
  }

  private func connectUntilClosed(_ path: TreePath, at address: NetworkAddress) async -> Bool {
    guard let channel = try? await self.dialer.connectSocket(to: address, beginningWith: .keptForCalls) else {
      return false
    }
    return await withTaskCancellationHandler {
      let identity = try? await self.connections.beginServingAfterHandshake(
        channel, kind: .keptForCalls, silence: LinkLimits.keepaliveInterval + LinkLimits.keepaliveTimeout * 2)
      guard let identity, case .credential(let credential) = identity.caller, credential.path == path else {
        channel.close(promise: nil)
        try? await channel.closeFuture.get()
        return false
      }
      self.planner.withLock { $0.opened(path, channel, at: address) }
      try? await channel.closeFuture.get()
      return true
    } onCancel: {
      channel.close(promise: nil)
    }
  }
}

/// Decides when to dial which connections; ``OutboundLinks`` dials them.
struct OutboundLinkPlanner {
  private enum Link {
    case dialling(since: ContinuousClock.Instant)
    case open(any Channel, NetworkAddress)
    case resting(until: ContinuousClock.Instant, failureCount: Int)

    var isOpen: Bool { if case .open = self { true } else { false } }
    var isDialling: Bool { if case .dialling = self { true } else { false } }
  }

  /// Without any connection upwards, further processes are dialled after this time: a firewall may allow only one.
  private static let stalledDialAge: Duration = .milliseconds(750)

  private let limits: LinkLimits
  private var links: [TreePath: Link] = [:]
  private var siblings: Set<TreePath> = []
  /// The paths in each directory above, the nearest directory first.
  private var ancestors: [[TreePath]] = []
  /// The processes of directories below that have no connection to this one, so that it may dial them.
  private var disconnectedDescendants: Set<TreePath> = []
  /// Whether a connection has ended since ``chooseProcessesToDial(_:now:using:)``, so that another one may replace it.
  private var hasLinkEndedSinceDialling = false
  /// When the last open connection to a process above has ended.
  private var ancestorLossTime: ContinuousClock.Instant?

  init(_ limits: LinkLimits) {
    self.limits = limits
  }

  var isConnectedToAncestor: Bool { self.ancestors.joined().contains { self.links[$0]?.isOpen ?? false } }

  func connectedAddress(of process: TreePath) -> NetworkAddress? {
    if case .open(_, let address)? = self.links[process] { address } else { nil }
  }

  /// Returns the processes to dial now.
  mutating func chooseProcessesToDial(
    _ wanted: OutboundLinks.CandidatePeers, now: ContinuousClock.Instant, using random: inout some RandomNumberGenerator
  ) -> [KnownProcess] {
    self.hasLinkEndedSinceDialling = false
    let siblings = wanted.siblings.prefix(LinkLimits.siblingConnectionCountMax)
    self.siblings = Set(siblings.map(\.path))
    self.ancestors = wanted.ancestors.map { $0.map(\.path) }
    self.disconnectedDescendants = Set(wanted.disconnectedDescendants.joined().map(\.path))
    let all = self.siblings.union(self.ancestors.joined()).union(self.disconnectedDescendants)
    self.links = self.links.filter { entry in
      if case .resting = entry.value { all.contains(entry.key) } else { true }
    }
    var places = siblings.filter { self.mayDial($0.path, now) }
    // A few connections upwards are enough: to the nearest directory with a process that can be reached.
    for directory in wanted.ancestors where !directory.isEmpty {
      let openCount = directory.count { self.links[$0.path]?.isOpen ?? false }
      let diallingCount = directory.count { process in
        guard case .dialling(let start)? = self.links[process.path] else { return false }
        return self.isConnectedToAncestor || now - start < Self.stalledDialAge
      }
      let free = directory.filter { self.mayDial($0.path, now) }.shuffled(using: &random)
      places += free.prefix(max(0, LinkLimits.ancestorConnectionCount - openCount - diallingCount))
      if openCount > 0 { break }
    }
    places += self.chooseDescendantsToDial(wanted.disconnectedDescendants, now, using: &random)
    for place in places { self.failureCounts[place.path] = self.failureCount(of: place.path) }
    for place in places { self.links[place.path] = .dialling(since: now) }
    return Array(places)
  }

  /// Chooses one process of each directory. New processes first get some time to dial this one themselves.
  private mutating func chooseDescendantsToDial(
    _ directories: [[KnownProcess]], _ now: ContinuousClock.Instant, using random: inout some RandomNumberGenerator
  ) -> [KnownProcess] {
    // Attempts of earlier calls may still run, even to directories that have connected meanwhile.
    let others = self.siblings.union(self.ancestors.joined())
    let diallingCount = self.links.count { $0.value.isDialling && !others.contains($0.key) }
    var places: [KnownProcess] = []
    for directory in directories {
      for process in directory where self.links[process.path] == nil {
        let pause = self.limits.descendantDialDelay * Double.random(in: 0.5...1, using: &random)
        self.links[process.path] = .resting(until: now + pause, failureCount: 0)
      }
      let isBusy = directory.contains { process in
        if case .resting? = self.links[process.path] { false } else { true }
      }
      guard !isBusy, diallingCount + places.count < LinkLimits.descendantDialCountMax else { continue }
      if let place = directory.filter({ self.mayDial($0.path, now) }).randomElement(using: &random) {
        places.append(place)
      }
    }
    return places
  }

  /// The number of consecutive failures of each process that is being dialled.
  private var failureCounts: [TreePath: Int] = [:]

  private func failureCount(of path: TreePath) -> Int {
    if case .resting(_, let count)? = self.links[path] { count } else { 0 }
  }

  private func mayDial(_ path: TreePath, _ now: ContinuousClock.Instant) -> Bool {
    switch self.links[path] {
    case nil: true
    case .resting(let until, _): until <= now
    case .dialling, .open: false
    }
  }

  /// Returns whether there may be a process to dial.
  func isDialDue(_ now: ContinuousClock.Instant) -> Bool {
    self.hasLinkEndedSinceDialling
      || self.links.values.contains { if case .resting(let until, _) = $0 { until <= now } else { false } }
  }

  mutating func opened(_ path: TreePath, _ channel: any Channel, at address: NetworkAddress) {
    self.links[path] = .open(channel, address)
  }

  mutating func ended(
    _ path: TreePath, wasOpen: Bool, now: ContinuousClock.Instant, using random: inout some RandomNumberGenerator
  ) {
    self.hasLinkEndedSinceDialling = true
    let former = self.failureCounts.removeValue(forKey: path) ?? 0
    let isAncestor: Bool = self.ancestors.joined().contains(path)
    if wasOpen, isAncestor { self.ancestorLossTime = now }
    let isLossRecent: Bool = self.ancestorLossTime.map { now - $0 < LinkLimits.quickRedialPeriod } ?? false
    let count = wasOpen || (isAncestor && isLossRecent && !self.isConnectedToAncestor) ? 0 : former
    let most =
      self.disconnectedDescendants.contains(path) ? LinkLimits.descendantRedialPauseMax : LinkLimits.redialPauseMax
    let step = min(LinkLimits.initialRedialPause * (1 << min(count, 16)), most)
    self.links[path] = .resting(
      until: now + step * Double.random(in: 0.5...1, using: &random), failureCount: count + 1)
  }

  /// Connections that are no longer needed: to removed siblings, to directories above when a nearer one can be reached,
  /// and to processes below that have dialled this one.
  func unneededChannels() -> [any Channel] {
    var wanted = self.siblings.union(self.disconnectedDescendants)
    for directory in self.ancestors {
      let open = directory.filter { self.links[$0]?.isOpen ?? false }
      guard !open.isEmpty else { continue }
      wanted.formUnion(open)
      break
    }
    return self.links.compactMap { path, link in
      if case .open(let channel, _) = link, !wanted.contains(path) { channel } else { nil }
    }
  }
}
