// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation
private import Glibc
internal import Node

/// Measures messages and reads with one process, over a direct connection and over a relay. Measures the same messages
/// with other systems. The measurements alternate.
struct DirectAndRelayedBench: Bench {
  let setup: BenchSetup
  let scale: Scale
  /// Whether to measure files and the relay. Messages are always measured.
  let includesFilesAndRelay: Bool
  /// The path of this program.
  let btbenchPath: String
  /// The directory with NATS, Erlang and their load generators.
  let referenceSystemsDirectory: String

  static let full = Scale(loadMilliseconds: 500, transferByteCount: 1 << 30)
  static let quick = Scale(loadMilliseconds: 40, transferByteCount: 16 << 20)

  private static let comparisonsWithMessagingSystems: [SystemComparison] = [
    ("", ""), (BusyMachine.figureSuffix, " on a busy machine"),
  ].flatMap {
    suffix, words in
    let loads: [(String, String, [ReferenceMessagingSystems.Name])] = [
      ("tells", "tell", [.nats]), ("asks, 1 in flight", "ask.1", [.nats, .erlang]),
      ("asks, 64 in flight", "ask.64", [.nats, .erlang]),
    ]
    return loads.map { name, load, peers in
      SystemComparison(
        name + words, "message.\(load).direct\(suffix)",
        beside: peers.map { .init(name: $0.text, figure: "\($0).\(load)\(suffix)") })
    }
  }

  private static let delegatedDirectory = "/site"
  /// An address at which no process listens.
  private static let unreachableAddress = "127.0.0.1:1"
  private static let smallContent = PseudorandomData.bytes(FileLoads.smallByteCount)
  private static let largeFilePiece = PseudorandomData.bytes(FileLoads.pieceByteCount)

  func comparisons(of figures: Figures) -> [SystemComparison] { Self.comparisonsWithMessagingSystems }

  func run(_ record: inout RunResults) async throws {
    if self.includesFilesAndRelay {
      record.addNote("Client, relay and target share this machine's processors, so they compete for them.")
    }
    var domain = try BenchDomain(2, setup: self.setup)
    try await record.attempt("relay", log: domain.log) { try await self.measure(&domain, &$0) }
    try await record.attempt("end of the processes", log: domain.log) { _ in try await domain.stop() }
  }

  private func measure(_ domain: inout BenchDomain, _ record: inout RunResults) async throws {
    try await domain.createWithRootProcesses(1)
    try await domain.delegate(Self.delegatedDirectory, to: 1, advertised: Self.unreachableAddress)
    guard let relay = domain.memoryByDirectory["/"] else { throw BenchFailure("nobody relays") }
    let echo = try ExternalProgram.start(
      self.btbenchPath,
      [
        "message-echo", "--profile", domain.ownerProfile, "--addresses",
        (domain.addressesByDirectory[Self.delegatedDirectory] ?? []).joined(separator: ","), "--scope",
        Self.delegatedDirectory,
      ], log: domain.log)
    defer { echo.signal(SIGKILL) }
    guard try await echo.line(within: .seconds(30)) == "hosting" else { throw BenchFailure("message-echo failed") }
    let (direct, relayed) = (
      try domain.connectionProfile(startingIn: Self.delegatedDirectory), try domain.connectionProfile(startingIn: "/")
    )
    let byteCount = try await withClient(direct) { client in
      try await client.write(Self.smallContent, to: "\(Self.delegatedDirectory)/small")
      guard self.includesFilesAndRelay else { return UInt64(0) }
      return try await FileLoads(client: client, directory: Self.delegatedDirectory, scale: self.scale)
        .writeLargeFile(to: "\(Self.delegatedDirectory)/large")
    }
    var peers = ReferenceMessagingSystems(
      programs: self.referenceSystemsDirectory, directory: "\(self.setup.domainDirectory)/peers")
    defer { peers.stop() }
    let pids = [echo.pid, domain.memoryByDirectory[Self.delegatedDirectory]?.pid].compactMap { $0 }
    let log = domain.log
    for round in 1...self.setup.runCount {
      try Task.checkCancellation()
      BTBench.printProgress("relay, round \(round) of \(self.setup.runCount)")
      record.figures.currentRound = round
      try await self.measureWithReferenceSystems(&peers, "", log: log, &record) { record in
        var rates: [Bool: Double] = [:]
        let kinds = self.includesFilesAndRelay ? [false, true] : [false]
        for isRelayed in kinds.alternated(inRun: round) {
          let name = isRelayed ? "relayed" : "direct"
          try await withClient(isRelayed ? relayed : direct) { client in
            try await Self.requireConnectionKind(isRelayed ? .relayed : .dialled, client)
            if self.includesFilesAndRelay {
              rates[isRelayed] = try await self.measureFiles(
                client, of: byteCount, name, relay: isRelayed ? relay : nil, &record.figures)
            }
            let pids = isRelayed ? pids + [relay.pid] : pids
            try await MessageLoads(client: client, scope: Self.delegatedDirectory, scale: self.scale, pids: pids)
              .measure(name, &record.figures)
          }
        }
        if let one = rates[true], let other = rates[false] {
          record.figures.add("large.relayed-to-direct", one / other, "times")
        }
      }
      try await record.attempt("round \(round), busy machine") { record in
        try await BusyMachine.runWhileBusy(program: self.btbenchPath, log: log) {
          try await self.measureWithReferenceSystems(&peers, BusyMachine.figureSuffix, log: log, &record) { record in
            try await withClient(direct) { client in
              try await MessageLoads(client: client, scope: Self.delegatedDirectory, scale: self.scale, pids: pids)
                .measure(
                  "direct\(BusyMachine.figureSuffix)", &record.figures)
            }
          }
        }
      }
    }
  }

  /// Measures the other systems and then `ours`. Every second round has the opposite order.
  ///
  /// - Parameter suffix: added to the figures' names.
  private func measureWithReferenceSystems(
    _ peers: inout ReferenceMessagingSystems, _ suffix: String, log: String, _ record: inout RunResults,
    ours: (inout RunResults) async throws -> Void
  ) async throws {
    let round = record.figures.currentRound
    if !round.isMultiple(of: 2) { try await peers.measure(suffix, self.scale, &record) }
    try await record.attempt("round \(round), our messages\(suffix)", log: log, ours)
    if round.isMultiple(of: 2) { try await peers.measure(suffix, self.scale, &record) }
  }

  /// Reads a large file and small ones.
  ///
  /// - Parameter relay: the memory of the relay; nil without a relay.
  /// - Returns: the rate of the large file in MB/s.
  private func measureFiles(
    _ client: Client, of byteCount: UInt64, _ name: String, relay: ProcessMemory?, _ figures: inout Figures
  ) async throws -> Double {
    relay?.resetPeak()
    let before = relay?.peakMegabytes
    let begin = ContinuousClock.now
    try await FileLoads.readLargeFile("\(Self.delegatedDirectory)/large", Self.largeFilePiece, of: byteCount, client)
    let rate = ConcurrentLoad.rate(Int(byteCount), since: begin) / 1e6
    figures.add("large.\(name)", rate, "MB/s")
    if let before, let after = relay?.peakMegabytes {
      figures.add("relay.memory", after, "MB")
      figures.add("relay.memory.growth", after - before, "MB")
    }
    for inFlight in [1, 16] {
      let load = ConcurrentLoad(inFlight: inFlight, duration: self.scale.loadDuration)
      let reads = try await client.onEventLoop {
        try await load.measureCallRate {
          guard try await client.readAll("\(Self.delegatedDirectory)/small").bytes == Self.smallContent else {
            throw BenchFailure("\(Self.delegatedDirectory)/small differs from the written data")
          }
          return true
        }
      }
      figures.add("4k.\(inFlight).\(name)", reads, "reads/s")
    }
    return rate
  }

  /// Connects, and checks that the connection has the expected kind.
  private static func requireConnectionKind(_ kind: ConnectionKind, _ client: Client) async throws {
    _ = try await client.readAll("\(self.delegatedDirectory)/small")
    let links = await client.ownConnections().filter { $0.peer?.hasPrefix("\(self.delegatedDirectory)/") ?? false }
    guard links.contains(where: { $0.kind == kind }), links.allSatisfy({ $0.kind == kind }) else {
      throw BenchFailure("the connection to \(self.delegatedDirectory) is \(links.map(\.kind)), and not \(kind)")
    }
  }
}
