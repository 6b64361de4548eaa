// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Calls from a grpc-go client that knows only the schema, over one connection to a node.
struct GoGRPCClientLoads: Sendable {
  let scale: Scale
  /// The directory into which scripts/install-grpc installs `grpcload`.
  let programDirectory: String
  let node: BenchNode
  /// The path of the log without its suffix `.log`.
  let logPathPrefix: String

  static let readsInFlight: [Int] = [1, 64]
  static let readFigures = Self.readsInFlight.map { (inFlight: $0, name: "go.read.\($0)") }
  /// The number of small calls in flight.
  static let smallCallsInFlight = 64

  /// - Parameter file: a file of 4 KiB.
  func measureSmallCalls(file: String, _ figures: inout Figures) async throws {
    let load = try self.makeLoadGenerator(["-path", file])
    let inFlight = Self.smallCallsInFlight
    for operation in ["health", "stat"] {
      let rate = try await load.measureRate(operation, inFlight: inFlight, self.scale)
      figures.add("go.\(operation).\(inFlight)", rate, "calls/s")
    }
    for (inFlight, name) in Self.readFigures {
      figures.add(name, try await load.measureRate("read", inFlight: inFlight, self.scale), "reads/s")
    }
  }

  func measureDownload(file: String, _ figures: inout Figures) async throws {
    let rate = try await self.makeLoadGenerator(["-path", file]).measureRate("download", inFlight: 1, self.scale)
    figures.add("go.download", rate / 1e6, "MB/s")
  }

  func makeLoadGenerator(_ arguments: [String]) throws -> LoadGeneratorProgram {
    let profile = self.node.ownerProfile
    guard let point = profile.startingPoints.first, let process = point.path else {
      throw BenchFailure("the profile has no address")
    }
    let files = NetworkBaselineFiles(programDirectory: self.programDirectory, scratchDirectory: self.logPathPrefix)
    let keys = self.node.profileDirectory
    return LoadGeneratorProgram(
      executable: try files.requireProgram("grpcload", from: "scripts/install-grpc"),
      arguments: [
        "-address", "\(point.address)", "-ca", "\(keys)/root.pem", "-certificate", "\(keys)/credential.pem", "-key",
        "\(keys)/key.pem", "-name", DomainPath(domain: profile.root.domain, path: process).dnsName,
      ] + arguments, log: "\(self.logPathPrefix).log")
  }
}
