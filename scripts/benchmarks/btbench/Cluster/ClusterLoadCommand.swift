// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation

/// `btbench cluster-load`: generates load for `btbench cluster`, in one or several processes.
struct ClusterLoadCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "cluster-load", abstract: "Keeps a domain's processes busy, and prints the results as JSON.",
    shouldDisplay: false)

  @Option var profile: String
  /// Separated by commas. The client connects to the first one first.
  @Option var addresses: String
  @Option var operation: LoadSpecification.Operation
  @Option var inFlight: Int
  @Option var connections: Int
  @Option var milliseconds: Int
  /// The start of the measurement, in milliseconds since 1970.
  @Option var at: Int64
  /// The timeout of an operation in milliseconds, for the operation `gap`.
  @Option(name: .customLong("patience")) var operationTimeoutMilliseconds = WriteGap.timeoutMilliseconds

  func validate() throws {
    guard (1...4_096).contains(self.inFlight), (1...64).contains(self.connections),
      self.operationTimeoutMilliseconds > 0,
      (1...600_000).contains(self.milliseconds)
    else { throw ValidationError("A number is out of range.") }
  }

  func run() async throws {
    let profile = try Profile(contentsOf: self.profile)
      .starting(from: self.addresses.split(separator: ",").map(String.init))
    let load = ClusterLoad(
      clientProfile: profile, duration: .milliseconds(self.milliseconds),
      start: Date(timeIntervalSince1970: Double(self.at) / 1e3))
    let result =
      switch self.operation {
      case .put: try await load.measureCommits(inFlight: self.inFlight, connections: self.connections)
      case .get: try await load.measureReads(inFlight: self.inFlight, connections: self.connections)
      case .gap: try await load.gap(timeout: .milliseconds(self.operationTimeoutMilliseconds))
      case .transact, .transactAcross, .snapshot: throw ValidationError("scripts/clusterload generates this load.")
      }
    print(String(decoding: try JSONEncoder().encode(result), as: UTF8.self))
  }
}
