// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Node

/// Calls between two programs that use grpc-go, over one connection with mutual TLS. Their sizes are those of a sector
/// read, with a short request and a response of 4 KiB, and the smallest possible.
struct GRPCBaseline: Sendable {
  let scale: Scale
  /// The directory into which scripts/install-grpc installs `grpcload`.
  let programDirectory: String
  /// For certificates and the log. Created when needed, and removed after use.
  let directory: String

  static func figureName(inFlight: Int) -> String { "grpc-go.\(inFlight)" }
  static let smallFigureName = "grpc-go.small.\(GoGRPCClientLoads.smallCallsInFlight)"

  func measure(_ figures: inout Figures) async throws {
    let files = NetworkBaselineFiles(programDirectory: self.programDirectory, scratchDirectory: self.directory)
    let program = try files.requireProgram("grpcload", from: "scripts/install-grpc")
    defer { files.remove() }
    try await files.makeCertificates()
    let arguments = [
      "-address", "127.0.0.1:\(try await FreePort.find())", "-ca", files.authority, "-certificate", files.certificate,
      "-key", files.key,
    ]
    let server = try await files.startServer(program, arguments + ["-operation", "serve"])
    defer { server.signal(SIGKILL) }
    let load = LoadGeneratorProgram(executable: program, arguments: arguments, log: files.log)
    for inFlight in GoGRPCClientLoads.readsInFlight {
      figures.add(
        Self.figureName(inFlight: inFlight),
        try await load.measureRate("call", inFlight: inFlight, self.scale),
        "reads/s")
    }
    figures.add(
      Self.smallFigureName,
      try await load.measureRate("small", inFlight: GoGRPCClientLoads.smallCallsInFlight, self.scale),
      "calls/s")
  }
}
