// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

/// Uses an ordinary TLS client that resumes sessions, which ours never does.
@Suite(
  "Resumed TLS sessions", .needs("openssl"),
  .timeLimit(.minutes(15)))
struct ResumptionTests {
  @Test("A resumed session has its original caller", arguments: [true, false])
  func identity(hasCertificate: Bool) async throws {
    let domain = try TestDomain()
    let security = try TransportSecurity(root: domain.root, identity: domain.identity(.process, "/node1"))
    let client = try OpenSSL(domain, hasCertificate ? domain.identity(.user, "/users/ada") : nil)
    try await withServer(security) { server in
      var callers: [String] = []
      for arguments in [["-sess_out", client.file("session")], ["-sess_in", client.file("session")]] {
        let process = try client.start(server.address, arguments)
        // The session arrives after the handshake.
        try await eventually { server.connections.counts == (0, 1) && client.hasSession }
        callers += server.connections.identities.map { $0.caller.credential.map { "\($0.path)" } ?? "anonymous" }
        let output = try await process.end().output
        #expect(output.contains("Reused, TLSv1.3") == (arguments[0] == "-sess_in"), "\(output)")
        try await eventually { server.connections.counts == (0, 0) }
      }
      let expected = hasCertificate ? "/users/ada" : "anonymous"
      #expect(callers == [expected, expected])
    }
  }

  @Test("A session cannot be resumed after its key was revoked")
  func revoked() async throws {
    let domain = try TestDomain()
    let isRevoked = Flag()
    let security = try TransportSecurity(root: domain.root, identity: domain.identity(.process, "/node1")) { _ in
      !isRevoked.isSet
    }
    let client = try OpenSSL(domain, domain.identity(.user, "/users/ada"))
    try await withServer(security) { server in
      let first = try client.start(server.address, ["-sess_out", client.file("session")])
      try await eventually { server.connections.counts == (0, 1) && client.hasSession }
      _ = try await first.end()
      try await eventually { server.connections.counts == (0, 0) }
      isRevoked.set()
      let second = try client.start(server.address, ["-sess_in", client.file("session")])
      // The server disconnects without reading what the client sends.
      try await eventually { !second.isRunning }
      try await eventually { server.connections.counts == (0, 0) }
      #expect(server.connections.identities.isEmpty)
    }
  }
}

/// Runs `openssl s_client` with a certificate of the test.
private struct OpenSSL {
  static let path = "/usr/bin/openssl"

  private let scratch: Scratch
  private let hasCertificate: Bool

  init(_ domain: TestDomain, _ identity: TransportSecurity.Identity?) throws {
    self.scratch = try Scratch()
    self.hasCertificate = identity != nil
    try Data(domain.root.pemRepresentation.utf8).write(to: URL(filePath: self.file("root")))
    if let identity {
      try Data(identity.chain.pemRepresentation.utf8).write(to: URL(filePath: self.file("chain")))
      try Data(identity.key.pemRepresentation.utf8).write(to: URL(filePath: self.file("key")))
    }
  }

  func file(_ name: String) -> String { "\(self.scratch.path)/\(name).pem" }

  /// Whether OpenSSL has stored a session that it can resume.
  var hasSession: Bool { FileManager.default.fileExists(atPath: self.file("session")) }

  func start(_ address: NetworkAddress, _ arguments: [String]) throws -> Program {
    var all = ["s_client", "-connect", "\(address)", "-tls1_3", "-alpn", "h2", "-CAfile", self.file("root")]
    if self.hasCertificate { all += ["-cert", self.file("chain"), "-key", self.file("key")] }
    return try Program(Self.path, all + ["-verify_return_error"] + arguments)
  }
}
