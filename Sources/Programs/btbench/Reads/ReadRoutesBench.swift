// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation

/// Measures reads of equal files that are served and stored by different processes. The clients alternate.
struct ReadRoutesBench: Bench {
  let setup: BenchSetup
  let scale: Scale
  let memberCount: Int
  let searchDelegationDepth: Int

  static let full = Scale(loadMilliseconds: 200, transferByteCount: 64 << 20)
  static let quick = Scale(loadMilliseconds: 40, transferByteCount: 4 << 20)

  /// The number of reads by one client before the next client's turn.
  private static let readsPerTurn = 16
  /// The number of new clients in each round, for each route.
  private static let newClientCount = 3

  func comparisons(of figures: Figures) -> [SystemComparison] { [] }

  func run(_ record: inout RunResults) async throws {
    var domain = try BenchDomain(2 * self.memberCount + self.searchDelegationDepth, setup: self.setup)
    try await record.attempt("reads", log: domain.log) { try await self.measure(&domain, &$0) }
    try await record.attempt("end of the processes", log: domain.log) { _ in try await domain.stop() }
  }

  private func measure(_ domain: inout BenchDomain, _ record: inout RunResults) async throws {
    try await domain.createWithRootProcesses(self.memberCount)
    try await domain.delegate(ReadRoute.delegatedDirectory, to: self.memberCount)
    try await domain.delegate(ReadRoute.storeOnlyDirectory, to: 1, services: "sector")
    try await withClient(domain.connectionProfile(startingIn: "/")) { client in
      try await client.makeDirectory(ReadRoute.rootClusterDirectory)
      for directory in [ReadRoute.delegatedDirectory, ReadRoute.storeOnlyDirectory, ReadRoute.rootClusterDirectory] {
        try await client.write(PseudorandomData.bytes(FileLoads.smallByteCount), to: "\(directory)/small")
        try await FileLoads(client: client, directory: directory, scale: self.scale)
          .writeLargeFile(to: "\(directory)/large")
      }
    }
    for round in 1...self.setup.runCount {
      try Task.checkCancellation()
      BTBench.printProgress("reads, round \(round) of \(self.setup.runCount)")
      record.figures.currentRound = round
      try await record.attempt("round \(round), reads", log: domain.log) { [domain] record in
        try await self.measureReads(round, domain, &record.figures)
      }
      try await record.attempt("round \(round), first reads", log: domain.log) { [domain] record in
        try await self.measureNewClientReads(domain, &record.figures)
      }
    }
    try await record.attempt("finds", log: domain.log) { record in
      try await ProcessSearchLoads(delegationDepth: self.searchDelegationDepth, loadDuration: self.scale.loadDuration)
        .measure(&domain, rounds: self.setup.runCount, &record.figures)
    }
  }

  // MARK: Warm

  /// Measures one round. It uses new clients, so that the properties of a single connection do not affect all rounds.
  private func measureReads(_ round: Int, _ domain: BenchDomain, _ figures: inout Figures) async throws {
    let profiles = try ReadRoute.allCases.map { try domain.connectionProfile(startingIn: $0.startDirectory) }
    try await Self.withClients(profiles[...]) { clients in
      var readers = zip(ReadRoute.allCases, clients).map { BenchReader(route: $0, client: $1, scale: self.scale) }
      for reader in readers { try await reader.warmUp() }
      let offset = round % readers.count
      readers = Array(readers[offset...] + readers[..<offset])
      try await self.measureParentInvolvement(readers, domain, &figures)
      for load in ReadLoad.allCases {
        let times =
          load == .small ? try await self.measureAlternating(readers) : try await Self.measureInTurn(readers, load)
        self.add(times, of: load, &figures)
      }
    }
  }

  /// Seconds per read.
  private typealias SecondsPerRead = [ReadRoute: Double]

  private static func measureInTurn(_ readers: [BenchReader], _ load: ReadLoad) async throws -> SecondsPerRead {
    var times: SecondsPerRead = [:]
    for reader in readers { times[reader.route] = try await reader.secondsPerRead(load) }
    return times
  }

  /// Single reads. The clients alternate after a few reads, so that fluctuations of the machine affect all of them.
  private func measureAlternating(_ readers: [BenchReader]) async throws -> SecondsPerRead {
    var times: [ReadRoute: [Double]] = [:]
    let deadline = ContinuousClock.now + self.scale.loadDuration * readers.count
    repeat {
      for reader in readers {
        times[reader.route, default: []] += try await reader.smallFileReadSeconds(ofEach: Self.readsPerTurn)
      }
    } while ContinuousClock.now < deadline
    return times.compactMapValues { Spread($0)?.median }
  }

  private func add(_ times: SecondsPerRead, of load: ReadLoad, _ figures: inout Figures) {
    for way in ReadRoute.allCases {
      guard let time = times[way] else { continue }
      figures.add("\(load.rawValue).\(way.rawValue)", load.value(time), load.unit)
    }
    for (way, other) in ReadRoute.comparedRoutes {
      guard let time = times[way], let base = times[other] else { continue }
      figures.add("\(load.rawValue).\(way.rawValue)-to-\(other.rawValue)", time / base, "times as long")
    }
  }

  /// The share of reads over a warm route that still involve the parent's processes.
  private func measureParentInvolvement(_ readers: [BenchReader], _ domain: BenchDomain, _ figures: inout Figures)
    async throws
  {
    guard let reader = readers.first(where: { $0.route == .warm }), let metrics = domain.metricsByDirectory["/"] else {
      return
    }
    let before = try await metrics.callCount(of: Self.readMethod)
    _ = try await reader.smallFileReadSeconds(ofEach: 100)
    figures.add("warm.asked-above", Double(try await metrics.callCount(of: Self.readMethod) - before), "of 100 reads")
  }

  private static let readMethod = "blocktree.v1.FilesystemService/Read"

  // MARK: Cold

  /// Measures the first read of a new client, including its connections.
  private func measureNewClientReads(_ domain: BenchDomain, _ figures: inout Figures) async throws {
    for _ in 0..<Self.newClientCount {
      for way in [ReadRoute.own, .warm] {
        let before = try await Self.firstProcessReadCounts(domain)
        let profile = try domain.connectionProfile(startingIn: way.startDirectory)
        let begin = ContinuousClock.now
        let time = try await withClient(profile) { client in
          try await BenchReader(route: way, client: client, scale: self.scale).readSmallFile()
          return ContinuousClock.now - begin
        }
        figures.add("cold.from-\(way == .own ? "own" : "above")", time / .milliseconds(1), "ms")
        // With several processes in a directory, the client may have called one whose calls are not counted.
        guard way == .warm, self.memberCount == 1 else { continue }
        for (name, (after, before)) in zip(
          ["above", "own"], zip(try await Self.firstProcessReadCounts(domain), before))
        {
          figures.add("cold.from-above.calls-\(name)", Double(after - before), "calls")
        }
      }
    }
  }

  /// The number of reads that the first processes of the root and of the delegated directory have answered.
  private static func firstProcessReadCounts(_ domain: BenchDomain) async throws -> [Int] {
    var counts: [Int] = []
    for directory in ["/", ReadRoute.delegatedDirectory] {
      guard let metrics = domain.metricsByDirectory[directory] else {
        throw BenchFailure("nobody serves \(directory)")
      }
      counts.append(try await metrics.callCount(of: self.readMethod))
    }
    return counts
  }

  /// Calls `body` with a client for each profile.
  private static func withClients<Result>(
    _ profiles: ArraySlice<Profile>, _ clients: [Client] = [], _ body: ([Client]) async throws -> Result
  ) async throws -> Result {
    guard let profile = profiles.first else { return try await body(clients) }
    return try await withClient(profile) { client in
      try await self.withClients(profiles.dropFirst(), clients + [client], body)
    }
  }
}

/// The combination of the client's first process, the serving processes and the storing processes.
enum ReadRoute: String, CaseIterable, Sendable {
  /// The delegated directory's processes store and serve the file. The client connects to them first.
  case own
  /// Like `own`, but the client connects to the root's processes first.
  case warm
  /// Repeats `own`, to show the noise.
  case again
  /// The root's processes store and serve the file.
  case above
  /// The root's processes serve the file. Other processes store it and cannot read it.
  case stored

  static let delegatedDirectory = "/site"
  static let storeOnlyDirectory = "/store"
  static let rootClusterDirectory = "/plain"

  static let comparedRoutes: [(Self, Self)] = [(.warm, .own), (.again, .own), (.stored, .above)]

  /// The directory whose processes the client connects to first.
  var startDirectory: String {
    switch self {
    case .own, .again: Self.delegatedDirectory
    case .warm, .above, .stored: "/"
    }
  }

  /// The directory of the files.
  var fileDirectory: String {
    switch self {
    case .own, .warm, .again: Self.delegatedDirectory
    case .above: Self.rootClusterDirectory
    case .stored: Self.storeOnlyDirectory
    }
  }
}

/// The size and number of the reads.
enum ReadLoad: String, CaseIterable, Sendable {
  /// 4 KiB, one call at a time.
  case small = "4k.1"
  /// 4 KiB, 16 calls in flight.
  case concurrentSmall = "4k.16"
  /// A whole file of ``Scale/transferByteCount`` bytes.
  case large

  var unit: String {
    switch self {
    case .small: "µs"
    case .concurrentSmall: "reads/s"
    case .large: "ms"
    }
  }

  /// Converts seconds to ``unit``.
  func value(_ seconds: Double) -> Double {
    switch self {
    case .small: seconds * 1e6
    case .concurrentSmall: 1 / max(seconds, 1e-9)
    case .large: seconds * 1e3
    }
  }
}
