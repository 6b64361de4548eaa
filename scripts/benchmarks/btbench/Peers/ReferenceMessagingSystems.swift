// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node

/// The messaging systems for comparison, NATS and Erlang's distribution, with mutual TLS on the loopback interface.
struct ReferenceMessagingSystems: Sendable {
  /// The prefixes of their figures.
  enum Name: String, CaseIterable, Sendable {
    case nats
    case erlang

    var text: String {
      switch self {
      case .nats: "NATS"
      case .erlang: "Erlang"
      }
    }
  }

  /// The directory into which scripts/install-peers installs them.
  let programDirectory: String
  /// The directory for certificates and logs; created when needed.
  let scratchDirectory: String
  private var running: [Name: ReferenceMessagingSystem] = [:]
  private var startCount = 0

  init(programs: String, directory: String) {
    self.programDirectory = programs
    self.scratchDirectory = directory
  }

  /// Measures each system once for each figure. After a failure, the system is restarted for the next measurement.
  mutating func measure(_ scale: Scale, _ record: inout RunResults) async throws {
    for name in Name.allCases {
      let isWell = try await record.attempt("round \(record.figures.currentRound), \(name)") { record in
        let peer = try await self.startedSystem(name)
        for inFlight in [1, 64] {
          let rate = try await peer.loadGenerator.measureRate("ask", inFlight: inFlight, scale)
          record.figures.add("\(name).ask.\(inFlight)", rate, "asks/s")
        }
        record.figures.add(
          "\(name).tell", try await peer.loadGenerator.measureRate("tell", inFlight: 1, scale), "tells/s")
      }
      if !isWell { self.running.removeValue(forKey: name)?.stop() }
    }
  }

  private mutating func startedSystem(_ name: Name) async throws -> ReferenceMessagingSystem {
    if let peer = self.running[name] { return peer }
    self.startCount += 1
    let files = NetworkBaselineFiles(
      programDirectory: self.programDirectory, scratchDirectory: "\(self.scratchDirectory)/\(name)-\(self.startCount)")
    let peer =
      switch name {
      case .nats: try await ReferenceMessagingSystem.nats(files)
      case .erlang: try await ReferenceMessagingSystem.erlang(files)
      }
    self.running[name] = peer
    return peer
  }

  func stop() {
    for peer in self.running.values { peer.stop() }
  }
}

/// One messaging system: the processes that carry and answer messages, and the load generator.
private struct ReferenceMessagingSystem: Sendable {
  let servers: [NodeChildProcess]
  let loadGenerator: LoadGeneratorProgram

  private static let installScript = "scripts/install-peers"

  func stop() {
    for server in self.servers { server.signal(SIGKILL) }
  }

  /// A NATS server, and scripts/natsload as both sender and receiver.
  static func nats(_ files: NetworkBaselineFiles) async throws -> ReferenceMessagingSystem {
    let program = try files.requireProgram("nats-server", from: self.installScript)
    let load = try files.requireProgram("natsload", from: self.installScript)
    try await files.makeCertificates()
    let port = try await FreePort.find()
    let server = try ExternalProgram.start(
      program,
      [
        "--addr", "127.0.0.1", "--port", "\(port)", "--tlsverify", "--tlscacert", files.authority, "--tlscert",
        files.certificate, "--tlskey", files.key,
      ], log: files.log)
    let arguments = [
      "-url", "tls://127.0.0.1:\(port)", "-ca", files.authority, "-certificate", files.certificate, "-key", files.key,
    ]
    let answering = try await files.startServer(load, arguments + ["-operation", "serve"])
    return ReferenceMessagingSystem(
      servers: [server, answering],
      loadGenerator: LoadGeneratorProgram(executable: load, arguments: arguments, log: files.log)
    )
  }

  /// Two Erlang nodes that run scripts/erlload.erl.
  static func erlang(_ files: NetworkBaselineFiles) async throws -> ReferenceMessagingSystem {
    let program = try files.requireProgram("erl", from: self.installScript)
    try await files.makeCertificates()
    let port = try await FreePort.find()
    let configuration = "\(files.scratchDirectory)/tls.conf"
    let options =
      #"{certfile, "\#(files.certificate)"}, {keyfile, "\#(files.key)"}, {cacertfile, "\#(files.authority)"}, "#
      + "{verify, verify_peer}"
    try "[{server, [\(options), {fail_if_no_peer_cert, true}]}, {client, [\(options)]}].\n"
      .write(toFile: configuration, atomically: true, encoding: .utf8)
    let arguments = [
      "-noshell", "-noinput", "-boot", "no_dot_erlang", "-pa", files.programDirectory, "-setcookie", "bench",
      // A fixed port replaces epmd, the daemon through which Erlang nodes find each other.
      "-start_epmd", "false", "-erl_epmd_port", "\(port)", "-kernel", "inet_dist_use_interface", "{127,0,0,1}",
      "-proto_dist", "inet_tls", "-ssl_dist_optfile", configuration,
    ]
    let answering = try await files.startServer(
      program, arguments + ["-sname", "server@localhost", "-run", "erlload", "serve"])
    return ReferenceMessagingSystem(
      servers: [answering],
      loadGenerator: LoadGeneratorProgram(
        // A node without a name does not listen.
        executable: program, arguments: arguments + ["-sname", "undefined", "-run", "erlload", "load"], log: files.log))
  }
}
