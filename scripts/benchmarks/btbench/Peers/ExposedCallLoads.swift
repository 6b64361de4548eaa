// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Node

/// Calls one grpc-go server through a node and `btrpc expose`, with and without `btrpc connect`; directly; and through
/// nginx. Each hop uses mutual TLS, except the one from the last proxy to the server, and that to the first of three.
struct ExposedCallLoads: Sendable {
  let clients: GoGRPCClientLoads
  let btrpcPath: String
  /// For certificates and logs. Created when needed, and removed after use.
  let directory: String

  private static let inFlight: Int = GoGRPCClientLoads.smallCallsInFlight
  private static let service: [String] = ["--scope", "/", "--service", "blocks"]
  private static let sizes: [(operation: String, words: String)] = [("small", "empty"), ("call", "4 KiB")]

  static var comparisons: [SystemComparison] {
    let pairs: [(title: String, own: String, route: String, name: String)] = [
      ("exposed calls", "blocktree", "direct", "no proxy"), ("exposed calls", "blocktree", "nginx-1", "one nginx"),
      ("exposed calls", "blocktree", "nginx-2", "two nginx"),
      ("connect and expose", "connect", "nginx-3", "three nginx"),
    ]
    return self.sizes.flatMap { operation, words in
      pairs.map { title, own, route, name in
        SystemComparison(
          "\(title): \(words), \(self.inFlight) in flight, beside \(name)", "exposed.\(operation).\(own)",
          beside: [.init(name: name, figure: "exposed.\(operation).\(route)")])
      }
    }
  }

  private var files: NetworkBaselineFiles {
    NetworkBaselineFiles(programDirectory: self.clients.programDirectory, scratchDirectory: self.directory)
  }

  func measure(_ figures: inout Figures) async throws {
    let files = self.files
    let program = try files.requireProgram("grpcload", from: "scripts/install-grpc")
    var processes: [NodeChildProcess] = []
    defer {
      for process in processes { process.signal(SIGKILL) }
      files.remove()
    }
    try await files.makeCertificates()
    let keys = ["-ca", files.authority, "-certificate", files.certificate, "-key", files.key]
    let (direct, plain) = try await (Self.freeAddress(), Self.freeAddress())
    processes.append(try await files.startServer(program, keys + ["-address", direct, "-plain-address", plain]))
    let inner = try await Self.freeAddress()
    processes.append(try await self.startNginx("inner", at: inner, upstream: plain, scheme: "grpc"))
    let outer = try await Self.freeAddress()
    processes.append(try await self.startNginx("outer", at: outer, upstream: inner, scheme: "grpcs"))
    let local: String = try await Self.freeAddress()
    processes.append(try await self.startNginx("local", at: local, acceptsTLS: false, upstream: outer, scheme: "grpcs"))
    processes.append(try await self.startBtrpc("expose", plain))
    let connected: String = try await Self.freeAddress()
    processes.append(try await self.startBtrpc("connect", connected))

    var routes: [(String, LoadGeneratorProgram)] = [("blocktree", try self.clients.makeLoadGenerator(Self.service))]
    for (route, address) in [("nginx-2", outer), ("nginx-1", inner), ("direct", direct)] {
      let arguments = keys + ["-address", address] + Self.service
      routes.append((route, LoadGeneratorProgram(executable: program, arguments: arguments, log: files.log)))
    }
    for (route, address) in [("connect", connected), ("nginx-3", local)] {
      routes.append(
        (route, LoadGeneratorProgram(executable: program, arguments: ["-address", address], log: files.log)))
    }
    for (operation, _) in Self.sizes {
      for (route, load) in routes.alternated(inRun: figures.currentRound) {
        let rate = try await load.measureRate(operation, inFlight: Self.inFlight, self.clients.scale)
        figures.add("exposed.\(operation).\(route)", rate, "calls/s")
      }
    }
  }

  private static func freeAddress() async throws -> String { "127.0.0.1:\(try await FreePort.find())" }

  private func startBtrpc(_ command: String, _ address: String) async throws -> NodeChildProcess {
    let arguments = [command, "--profile", self.clients.node.profileDirectory, address] + Self.service
    let process = try ExternalProgram.start(self.btrpcPath, arguments, log: self.files.log)
    guard try await process.line(within: .seconds(30)) != nil else {
      throw BenchFailure("btrpc \(command) did not become ready\(ExternalProgram.tail(of: self.files.log))")
    }
    return process
  }

  /// One worker is enough, because the client has one connection. nginx needs an upstream connection for each running
  /// call, and keeps all of them open.
  private func startNginx(
    _ name: String, at address: String, acceptsTLS: Bool = true, upstream: String, scheme: String
  ) async throws -> NodeChildProcess {
    let security = ["ssl", "grpc_ssl"].map {
      "\($0)_protocols TLSv1.3; \($0)_certificate \(self.files.certificate); \($0)_certificate_key \(self.files.key);"
    }
    return try await Nginx.start(
      in: "\(self.directory)/\(name)", workerCount: 1,
      http: """
        upstream next {
          server \(upstream);
          keepalive \(2 * Self.inFlight);
          keepalive_requests 1000000000;
        }
        server {
          listen \(address) \(acceptsTLS ? "ssl" : "") http2;
          keepalive_requests 1000000000;
          \(security.joined(separator: "\n"))
          ssl_client_certificate \(self.files.authority);
          ssl_verify_client on;
          grpc_ssl_trusted_certificate \(self.files.authority);
          grpc_ssl_name localhost;
          grpc_ssl_verify on;
          grpc_buffer_size 16k;
          location / { grpc_pass \(scheme)://next; }
        }
        """)
  }
}
