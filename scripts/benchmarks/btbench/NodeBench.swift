// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation
private import Glibc

/// Measures all phases in each run, including the baselines, so that compared figures are measured close together.
struct NodeBench: Bench {
  let setup: BenchSetup
  let scale: Scale
  let phases: [NodeBenchPhase]
  /// The directory with the load generator for grpc-go.
  let grpcLoadDirectory: String

  func comparisons(of figures: Figures) -> [SystemComparison] {
    let files = TLSBaseline.cipherSuites.map { SystemComparison.ReferenceFigure(name: "nginx", figure: $0.name) }
    return Self.smallCallComparisons + [
      SystemComparison("start of btrpc", CommandStartBench.figureName),
      SystemComparison("one process: large file, written", "transfer.write"),
      SystemComparison("one process: large file, read", "transfer.read", beside: files),
    ] + ExposedCallLoads.comparisons + EndpointLoads.comparisons
  }

  private static var smallCallComparisons: [SystemComparison] {
    let inFlight = GoGRPCClientLoads.smallCallsInFlight
    let reads = GoGRPCClientLoads.readFigures.map { inFlight, name in
      SystemComparison(
        "a Go client: files of 4 KiB, \(inFlight) in flight", name,
        beside: [.init(name: "grpc-go", figure: GRPCBaseline.figureName(inFlight: inFlight))])
    }
    return [
      SystemComparison(
        "a Go client: smallest calls, \(inFlight) in flight", "go.health.\(inFlight)",
        beside: [.init(name: "grpc-go", figure: GRPCBaseline.smallFigureName)]),
      SystemComparison("a Go client: Stat, \(inFlight) in flight", "go.stat.\(inFlight)"),
    ] + reads
  }

  private var log: String { "\(self.setup.workDirectory)/node.log" }

  private var grpcBaseline: GRPCBaseline {
    GRPCBaseline(
      scale: self.scale, programDirectory: self.grpcLoadDirectory, directory: "\(self.setup.workDirectory)/grpc")
  }

  func run(_ record: inout RunResults) async throws {
    var nodes = 0
    // After a failure, the next phase gets a new node.
    var node: BenchNode?
    for run in 1...self.setup.runCount {
      record.figures.currentRound = run
      var peaks: [String: Double] = [:]
      for phase in self.phases {
        try Task.checkCancellation()
        BTBench.printProgress("run \(run) of \(self.setup.runCount): \(phase.rawValue)")
        guard phase.usesNode else {
          try await record.attempt("run \(run), \(phase.rawValue)") {
            try await self.measureBaseline(phase, &$0.figures)
          }
          continue
        }
        let failureCount = record.failures.count
        try await record.attempt("run \(run), \(phase.rawValue)", log: self.log) { record in
          if node == nil {
            nodes += 1
            node = try await BenchNode.start(
              self.setup.btnodePath, home: "\(self.setup.workDirectory)/node-\(nodes)", log: self.log)
          }
          guard let node else { return }
          try await self.measurePhase(phase, node, &peaks, &record.figures)
        }
        // If only a program for comparison is missing, the node is still good.
        if record.failures.count > failureCount { node = nil }
      }
      for (name, peak) in peaks.sorted(by: { $0.key > $1.key }) { record.figures.add(name, peak, "MB") }
    }
    guard let node else { return }
    try await record.attempt("end of the node", log: self.log) { _ in try await node.stop() }
  }

  /// - Parameter peaks: the highest memory use of all phases in this run.
  private func measurePhase(
    _ phase: NodeBenchPhase, _ node: BenchNode, _ peaks: inout [String: Double], _ figures: inout Figures
  ) async throws {
    let memories = [("memory.node", ProcessMemory(pid: node.pid)), ("memory.client", ProcessMemory(pid: getpid()))]
    for (_, memory) in memories { memory.resetPeak() }
    try await withClient(node.ownerProfile) { client in
      let site = NodeMeasurements(node: node, client: client, scale: self.scale)
      let loads = GoGRPCClientLoads(
        scale: self.scale, programDirectory: self.grpcLoadDirectory, node: node,
        logPathPrefix: "\(self.setup.workDirectory)/clients")
      switch phase {
      case .clients:
        try await site.withSmallFile { try await loads.measureSmallCalls(file: $0, &figures) }
        try await site.withLargeFile { try await loads.measureDownload(file: $0, &figures) }
      case .exposed:
        try await ExposedCallLoads(
          clients: loads, btrpcPath: self.setup.btrpcPath, directory: "\(self.setup.workDirectory)/exposed"
        ).measure(&figures)
      case .endpoint:
        let endpoint: EndpointLoads = EndpointLoads(clients: loads, btrpcPath: self.setup.btrpcPath)
        try await site.withSmallFile { try await endpoint.measure(smallFile: $0, &figures) }
      case .transfer: try await site.fileLoads.measureLargeFile(&figures)
      case .tls, .grpc, .start: break
      }
    }
    for (name, memory) in memories {
      guard let peak = memory.peakMegabytes else { continue }
      figures.add("\(name).\(phase.rawValue)", peak, "MB")
      peaks[name] = max(peaks[name] ?? 0, peak)
    }
  }

  private func measureBaseline(_ phase: NodeBenchPhase, _ figures: inout Figures) async throws {
    switch phase {
    case .tls:
      let baseline = TLSBaseline(
        transferByteCount: self.scale.transferByteCount, directory: "\(self.setup.workDirectory)/tls")
      try await baseline.measure(&figures)
    case .grpc: try await self.grpcBaseline.measure(&figures)
    case .start:
      try await CommandStartBench(btrpcPath: self.setup.btrpcPath, log: "\(self.setup.workDirectory)/start.log")
        .measure(&figures)
    case .clients, .exposed, .endpoint, .transfer: break
    }
  }
}
