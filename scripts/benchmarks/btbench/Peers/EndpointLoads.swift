// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node

/// Calls a node from grpc-go through the local endpoint. Compares small calls with direct ones, and transfers with
/// `btrpc put` and `btrpc cat`.
struct EndpointLoads: Sendable {
  let clients: GoGRPCClientLoads
  let btrpcPath: String

  private static let inFlight: Int = GoGRPCClientLoads.smallCallsInFlight
  private static let largeFile: String = "\(NodeMeasurements.testDirectory)/large"

  static var comparisons: [SystemComparison] {
    let rows: [(operation: String, words: String, other: String)] = [
      ("stat", "Stat, \(self.inFlight) in flight", "direct"), ("read", "4 KiB, \(self.inFlight) in flight", "direct"),
      ("upload", "large file, written", "btrpc"), ("download", "large file, read", "btrpc"),
    ]
    return rows.map { operation, words, other in
      SystemComparison(
        "local endpoint: \(words)", "endpoint.\(operation).endpoint",
        beside: [.init(name: other, figure: "endpoint.\(operation).\(other)")])
    }
  }

  private var log: String { "\(self.clients.logPathPrefix).log" }
  private var address: String { "unix:\(self.clients.logPathPrefix).sock" }
  private var profile: [String] { ["--profile", self.clients.node.profileDirectory] }

  /// - Parameter smallFile: a file of 4 KiB.
  func measure(smallFile: String, _ figures: inout Figures) async throws {
    let endpoint: NodeChildProcess = try ExternalProgram.start(
      self.btrpcPath, self.profile + ["connect", self.address], log: self.log)
    defer { endpoint.signal(SIGKILL) }
    guard try await endpoint.line(within: .seconds(30)) != nil else {
      throw BenchFailure("btrpc connect did not become ready\(ExternalProgram.tail(of: self.log))")
    }
    let direct: LoadGeneratorProgram = try self.clients.makeLoadGenerator(["-path", smallFile])
    func local(_ arguments: String...) -> LoadGeneratorProgram {
      LoadGeneratorProgram(
        executable: direct.executable, arguments: ["-address", self.address] + arguments, log: self.log)
    }
    let routes: [(String, LoadGeneratorProgram)] = [("endpoint", local("-path", smallFile)), ("direct", direct)]
    for operation in ["stat", "read"] {
      for (route, load) in routes.alternated(inRun: figures.currentRound) {
        let rate: Double = try await load.measureRate(operation, inFlight: Self.inFlight, self.clients.scale)
        figures.add("endpoint.\(operation).\(route)", rate, "calls/s")
      }
    }
    let large: LoadGeneratorProgram = local("-path", Self.largeFile, "-size", "\(self.clients.scale.transferByteCount)")
    for route in ["endpoint", "btrpc"].alternated(inRun: figures.currentRound) {
      for operation in ["upload", "download"] {
        let rate: Double =
          try await route == "btrpc"
          ? self.rateOfBtrpc(uploads: operation == "upload")
          : large.measureRate(operation, inFlight: 1, self.clients.scale)
        figures.add("endpoint.\(operation).\(route)", rate / 1e6, "MB/s")
      }
      _ = try await ExternalProgram.run(self.btrpcPath, self.profile + ["rm", Self.largeFile], log: self.log)
    }
    if let peak = ProcessMemory(pid: endpoint.pid).peakMegabytes { figures.add("endpoint.memory", peak, "MB") }
  }

  /// In bytes per second.
  private func rateOfBtrpc(uploads: Bool) async throws -> Double {
    let (source, byteCount): (String, Int) = (
      "\(self.clients.logPathPrefix).source", self.clients.scale.transferByteCount
    )
    defer { unlink(source) }
    if uploads { try await self.runInShell(["head", "-c", "\(byteCount)", "/dev/urandom"], output: source) }
    let start: ContinuousClock.Instant = .now
    try await self.runInShell(
      [self.btrpcPath] + self.profile + (uploads ? ["put", source] : ["cat"]) + [Self.largeFile], output: "/dev/null")
    return ConcurrentLoad.rate(byteCount, since: start)
  }

  private func runInShell(_ command: [String], output: String) async throws {
    _ = try await ExternalProgram.run("sh", ["-c", #""$@" > "$0""#, output] + command, log: self.log)
  }
}
