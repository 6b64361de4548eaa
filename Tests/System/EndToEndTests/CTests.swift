// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing
import Trust

/// Tests a client with OpenSSL, nghttp2 and protobuf-c, but without a gRPC library.
@Suite("C without a gRPC library", .needs("protobuf-c"), .timeLimit(.minutes(15)), .timed)
struct CTests {
  private let node: NodeUnderTest
  private let process: Program
  private let owner: Profile

  init() async throws {
    self.node = try await NodeUnderTest.initialized()
    self.process = try await self.node.start()
    self.owner = try Profile(contentsOf: "\(self.node.directory)/profile")
    try await Shell(directory: self.node.scratch.path, profile: "\(self.node.directory)/profile").succeed(
      """
      btrpc user add /alice --create-profile alice
      btnode init --dir foreign --listen 127.0.0.1:0 --root-key-to foreign.pem
      """)
  }

  // One test, because compiling the client takes most of the time.
  @Test("a C client reads the files that it may read, and hangs up on a node with another name or of another domain")
  func calls() async throws {
    let client = try await self.compile()
    try await self.statAndRead(with: client)
    try await self.callWrongNodes(with: client)
    try await self.process.stop()
  }

  private func statAndRead(with client: String) async throws {
    let content = makeBytes(3 << 20) { UInt8(truncatingIfNeeded: $0 &* 31 ^ $0 >> 8) }
    let path = "/c"
    try await withClient(self.owner) { client in
      try await client.makeDirectory(path)
      try await client.write(content, to: "\(path)/file")
    }

    let found = try await self.call(client, "\(path)/file")
    #expect(found.status == 0, "\(found.errors)")
    let lines = found.output.split(separator: "\n")
    try #require(lines.count == 2, "\(found.output)")
    #expect(lines[0].hasPrefix("stat \(path)/file: 3145728 bytes, mode 0644, owner /owner, version "))
    #expect(lines[1] == "read \(path)/file: 3145728 bytes, sha256 \(Self.hexadecimal(Digest32(sha256: content)))")

    let missing = try await self.call(client, "\(path)/missing")
    #expect(missing.status == 0, "\(missing.errors)")
    #expect(
      missing.output == """
        stat \(path)/missing: grpc-status 5, The file does not exist.
        read \(path)/missing: grpc-status 5, The file does not exist.

        """)

    _ = try await withClient(self.owner) { client in
      try await client.setAttributes("\(path)/file", AttributeChanges(mode: 0o600))
      try await client.setAttributes(path, AttributeChanges(mode: 0o700))
    }
    for (profile, more) in [("alice", []), ("node/profile", ["anonymous"])] {
      let denied = try await self.call(client, "\(path)/file", profile: profile, more)
      #expect(denied.status == 0, "\(denied.errors)")
      #expect(
        denied.output == """
          stat \(path)/file: grpc-status 7, You may not do this.
          read \(path)/file: grpc-status 7, You may not do this.

          """)
    }
  }

  private func callWrongNodes(with client: String) async throws {
    let wrong = try await self.call(client, "/", node: "/node2")
    #expect(wrong.status == 1 && wrong.output.isEmpty)
    #expect(wrong.errors.contains("hostname mismatch"), "\(wrong.errors)")
    let foreign = try await self.call(client, "/", profile: "foreign/profile")
    #expect(foreign.status == 1 && foreign.output.isEmpty)
    #expect(foreign.errors.contains("certificate"), "\(foreign.errors)")
  }

  private func call(
    _ client: String, _ path: String, profile: String = "node/profile", node: String = "/node1", _ more: [String] = []
  ) async throws -> Program.End {
    let address = try #require(self.owner.startingPoints.first).address.description
    let colon = try #require(address.lastIndex(of: ":"))
    let name = try DomainPath(domain: self.owner.root.domain, path: TreePath(parsing: node)).dnsName
    return try await Program.run(
      client,
      [
        String(address[..<colon]), String(address[address.index(after: colon)...]), name,
        "\(self.node.scratch.path)/\(profile)", path,
      ] + more)
  }

  /// Generates messages from the schema and compiles the client.
  private func compile() async throws -> String {
    let directory = "\(self.node.scratch.path)/c"
    let client = "\(directory)/client"
    let schema = "\(directory)/schema"
    let package = "blocktree/v1"
    try FileManager.default.createDirectory(atPath: "\(schema)/\(package)", withIntermediateDirectories: true)
    var sources: [String] = []
    var schemas: [String] = []
    for name in try FileManager.default.contentsOfDirectory(atPath: "\(Installed.schema)/\(package)").sorted() {
      // protobuf-c before 1.5 does not know `optional` in proto3. The encoding is the same without it.
      let text = try String(contentsOfFile: "\(Installed.schema)/\(package)/\(name)", encoding: .utf8)
        .replacing("  optional ", with: "  ")
      try text.write(toFile: "\(schema)/\(package)/\(name)", atomically: true, encoding: .utf8)
      schemas.append("\(package)/\(name)")
      sources.append("\(directory)/\(package)/\(name.replacing(".proto", with: ".pb-c.c"))")
    }
    try await Program.succeed("protoc-c", ["--proto_path=\(schema)", "--c_out=\(directory)"] + schemas)
    let flags = try await Program.succeed(
      "pkg-config", ["--cflags", "--libs", "libnghttp2", "libprotobuf-c", "openssl"]
    ).output
    try await Program.succeed(
      "gcc",
      ["-std=c11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-I\(directory)", "-o", client]
        + [Installed.path("Tests/System/EndToEndTests/c/client.c")] + sources
        + flags.split(whereSeparator: \.isWhitespace).map(String.init)
    )
    return client
  }

  private static func hexadecimal(_ digest: Digest32) -> String {
    digest.bytes.map { String(format: "%02x", $0) }.joined()
  }
}
