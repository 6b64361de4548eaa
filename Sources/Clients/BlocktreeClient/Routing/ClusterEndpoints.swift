// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The processes of one cluster that a client knows, and the order in which it tries them. Does no I/O.
///
/// Some processes come from the profile; others are learned from hints about the leader. Each process must show the
/// certificate for its path, so a wrong hint costs only one attempt to connect.
package struct ClusterEndpoints: Sendable {
  package typealias Endpoint = Profile.StartingPoint

  /// The maximum number of addresses to keep in addition to those of the profile. The oldest are removed first.
  package static let learnedCountMax = 64
  /// The maximum number of addresses per process in one hint.
  package static let addressesPerHintMax = 8
  /// How long to wait for a connection while other processes are known.
  package static let dialTimeout: Duration = .seconds(1)
  /// How long to wait for an address that did not answer in time before. The pool continues to connect, so a distant
  /// process is available at the next attempt.
  package static let unresponsiveDialTimeout: Duration = .milliseconds(100)

  /// The addresses from the profile, then the learned ones, oldest first.
  private var endpoints: [Endpoint]
  private var profileEndpointCount: Int
  /// The processes that answered at addresses for which the profile names none.
  private var discoveredProcessPaths: [Endpoint: TreePath] = [:]
  private(set) var unresponsiveEndpoints: Set<Endpoint> = []
  /// The address to try first: the last one that served, or the next one after a failure. Nil if none is known.
  package private(set) var current: Endpoint? {
    didSet { if self.current != oldValue { self.selectionCount += 1 } }
  }
  /// Incremented when ``current`` changes.
  package private(set) var selectionCount: Int = 0
  /// Whether ``current`` has served a call since it was selected.
  package private(set) var hasCurrentServed = false
  /// Incremented when another process serves a call than before. Running searches then restart at that process.
  package private(set) var servingProcessChangeCount = 0

  package init(_ startingPoints: [Endpoint]) {
    self.endpoints = startingPoints
    self.profileEndpointCount = startingPoints.count
    self.current = startingPoints.first
  }

  /// All addresses, in the order in which they are tried.
  package var endpointsInOrder: [Endpoint] {
    guard let current, let index = self.endpoints.firstIndex(of: current) else { return self.endpoints }
    return Array(self.endpoints[index...] + self.endpoints[..<index])
  }

  /// Whether several addresses are known, and not all of them are loopback addresses.
  var spansMachines: Bool { self.endpoints.count > 1 && !self.endpoints.allSatisfy(\.address.isLoopback) }

  /// The process at an address, if known.
  package func processPath(of place: Endpoint) -> TreePath? { place.path ?? self.discoveredProcessPaths[place] }

  /// How long to wait for a connection to an address; nil for no limit, because no other address is known.
  ///
  /// - Parameter isPatient: false if the call can also go to another cluster.
  package func dialTimeout(for place: Endpoint, isPatient: Bool = true) -> Duration? {
    guard self.endpoints.count > 1 || !isPatient else { return nil }
    return self.unresponsiveEndpoints.contains(place) ? Self.unresponsiveDialTimeout : Self.dialTimeout
  }

  // MARK: Outcomes

  /// Notes a connection to this process.
  package mutating func reached(_ place: Endpoint, process: TreePath) {
    self.unresponsiveEndpoints.remove(place)
    if place.path == nil, self.endpoints.contains(place) { self.discoveredProcessPaths[place] = process }
  }

  /// Notes that a process has answered a call, with a result or an error of its own.
  ///
  /// - Parameter selection: ``selectionCount`` when the call was sent. An older call does not undo a later choice.
  package mutating func served(_ place: Endpoint, sentAt selection: Int? = nil) {
    if let selection, selection != self.selectionCount, self.current != place { return }
    guard !self.hasCurrentServed || self.current != place else { return }
    // The address may have been removed since the call began.
    guard self.endpoints.contains(place) else { return }
    self.current = place
    self.hasCurrentServed = true
    self.servingProcessChangeCount += 1
  }

  /// Notes that a process is serving a long call that only the leader accepts. Other calls then go there, too.
  package mutating func preferLeader(_ process: TreePath) {
    let places: [Endpoint] = self.endpoints(of: process)
    guard self.current.flatMap(self.processPath) != process,
      let place = places.first(where: { !self.unresponsiveEndpoints.contains($0) }) ?? places.first
    else { return }
    self.served(place)
  }

  /// Notes that an address could not be reached, or that its connection broke.
  ///
  /// - Parameter wasSilent: whether there was no answer within the time limit.
  package mutating func failed(_ place: Endpoint, wasSilent: Bool = false) {
    if wasSilent, self.endpoints.contains(place) { self.unresponsiveEndpoints.insert(place) }
    self.switchAway(from: place)
  }

  /// Notes that a process does not lead its cluster, and which one does, if known.
  package mutating func declined(_ place: Endpoint, leader: KnownProcess?) {
    self.switchAway(from: place)
    guard let leader else { return }
    self.learn(leader)
    // The hint may be old. Do not leave a process that has just served, nor choose an address that does not answer.
    guard !self.hasCurrentServed else { return }
    let first = self.endpoints(of: leader.path).first { !self.unresponsiveEndpoints.contains($0) }
    if let first { self.current = first }
  }

  /// Removes an address whose process does not belong to this cluster.
  package mutating func forget(_ place: Endpoint) {
    guard let index = self.endpoints.firstIndex(of: place) else { return }
    self.switchAway(from: place)
    self.removeEndpoint(at: index)
    if index < self.profileEndpointCount { self.profileEndpointCount -= 1 }
    if self.current == place { self.current = self.endpoints.first }
  }

  /// The addresses of a process.
  func endpoints(of path: TreePath) -> [Endpoint] { self.endpoints.filter { self.processPath(of: $0) == path } }

  private mutating func switchAway(from place: Endpoint) {
    guard self.current == place else { return }
    self.hasCurrentServed = false
    guard let index = self.endpoints.firstIndex(of: place) else { return }
    // Prefer another process: a second address of the same one would probably fail, too.
    let others = self.endpoints[(index + 1)...] + self.endpoints[..<index]
    let path = self.processPath(of: place)
    self.current = others.first { path == nil || self.processPath(of: $0) != path } ?? others.first ?? place
  }

  /// Adds a process, which is tried after the known ones.
  package mutating func learn(_ hint: KnownProcess) {
    for address in hint.addresses.prefix(Self.addressesPerHintMax) {
      let place = Endpoint(path: hint.path, address: address)
      let isKnown = self.endpoints.contains { $0.address == address && self.processPath(of: $0) == hint.path }
      if isKnown { continue }
      self.endpoints.append(place)
      if self.current == nil { self.current = place }
    }
    self.trim()
  }

  /// Replaces all learned processes with this complete list.
  ///
  /// - Parameter remembered: the starting points that earlier programs have learned.
  package mutating func replaceProcesses(_ hints: [KnownProcess], remembered: [Endpoint] = []) {
    let paths = Set(hints.map(\.path))
    for place in remembered + self.endpoints.dropFirst(self.profileEndpointCount) {
      if let path = self.processPath(of: place), !paths.contains(path) { self.forget(place) }
    }
    for hint in hints { self.learn(hint) }
  }

  /// Adds addresses with unknown processes. They are tried before processes that did not serve.
  ///
  /// - Returns: whether one of the addresses is new.
  package mutating func addAddresses(_ addresses: [NetworkAddress]) -> Bool {
    // An address that is already listed for a certain process counts as new, because another process may use it now.
    let places = addresses.prefix(Self.learnedCountMax).map { Endpoint(path: nil, address: $0) }
    let new = places.filter { !self.endpoints.contains($0) }
    guard let first = new.first else { return false }
    for place in new where !self.endpoints.contains(place) { self.endpoints.append(place) }
    if !self.hasCurrentServed { self.current = first }
    self.trim()
    return true
  }

  private mutating func trim() {
    while self.endpoints.count > self.profileEndpointCount + Self.learnedCountMax {
      // Keep the address that is in use.
      let oldest = self.endpoints[self.profileEndpointCount...].firstIndex { $0 != self.current }
      guard let oldest else { return }
      self.removeEndpoint(at: oldest)
    }
  }

  private mutating func removeEndpoint(at index: Int) {
    let place = self.endpoints.remove(at: index)
    self.unresponsiveEndpoints.remove(place)
    self.discoveredProcessPaths[place] = nil
  }
}

extension Profile.StartingPoint {
  /// The published addresses of a process, and then those that only the client knows, such as a forwarded port.
  static func all(of process: TreePath, published: [String], known: [Self]) -> [Self] {
    let own: [Self] = published.prefix(ClusterClient.addressesPerMemberMax).compactMap { text in
      (try? NetworkAddress(parsing: text)).map { Self(path: process, address: $0) }
    }
    var seen: Set<Self> = []
    return (own + known).filter { $0.path == process && seen.insert($0).inserted }
  }
}

extension KnownProcess {
  /// The leader named in an error with the reason NOT_LEADER; nil if there is none. Ignores malformed values, because
  /// this is only a hint.
  package init?(leaderIn error: BlocktreeError) {
    guard error.reason == .notLeader, let leader = error.metadata["leader"],
      let path = try? TreePath(parsing: leader)
    else { return nil }
    let texts = error.metadata["addresses"]?.split(separator: ",").prefix(ClusterEndpoints.addressesPerHintMax) ?? []
    self.init(
      path: path,
      addresses: texts.compactMap { text in try? NetworkAddress(parsing: String(text.filter { $0 != " " })) })
  }
}
