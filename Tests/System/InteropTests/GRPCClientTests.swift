// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Glibc
import TestSupport
import Testing
import Trust

/// Tests gRPC clients as their makers ship them. They measure round trips with PINGs, and use none of our code.
@Suite(
  "Stock gRPC clients", .needsMake, .needs("grpc-go", "grpc-c++"), .serialized, .scene(), .timeLimit(.minutes(15)),
  .timed)
struct GRPCClientTests {
  enum Client: String, CaseIterable, CustomTestStringConvertible {
    case go
    case cpp

    var testDescription: String { self == .go ? "grpc-go" : "gRPC C++" }
  }

  private static let fileByteCount = usually(64 << 20, soak: 1 << 30)

  let scene: Scene

  init() throws { self.scene = try Scene.current }

  @Test("a stock client makes thousands of calls on one connection", arguments: Client.allCases)
  func calls(client: Client) async throws {
    try await self.run(client, "calls", "/", usually(2_000, soak: 10_000))
  }

  @Test("stock clients transfer a long file, cancel calls among others, and are refused 200 uploads at a time")
  func streams() async throws {
    for client in Client.allCases {
      let path = "/long-\(client)"
      try await self.run(client, "file", path, Self.fileByteCount)
      try await self.run(client, "cancel", path, usually(300, soak: 1_000))
      try await self.run(client, "refused", path, usually(200, soak: 400))
      // The disk has room for only one of these files.
      try await Program.succeed("btrpc", ["--profile", "\(self.scene.directory)/node/profile", "rm", path])
    }
  }

  @Test("a stock client compresses, sends much metadata, sets deadlines, and uses both directions of a stream")
  func options() async throws {
    try await self.run(.go, "options", "/options", 3 << 20)
  }

  @Test("a process that stops finishes each answer that it has begun")
  func stopping() async throws {
    let node = try await NodeUnderTest.initialized()
    // On a busy machine, the downloads can take longer than the default grace period.
    let process = try await node.start(environment: ["BLOCKTREE_SHUTDOWN_GRACE_SECONDS": "600"])
    let profile = "\(node.directory)/profile"
    let owner = try Profile(contentsOf: profile)
    let address = try "\(#require(owner.startingPoints.first).address)"
    let name = try DomainPath(domain: owner.root.domain, path: TreePath(parsing: "/node1")).dnsName
    let program = try await self.compileGo()
    for (command, count) in [("file", 8 << 20), ("stopping", Int(process.id))] {
      let end = try await Program.run(program, [address, name, profile, command, "/file", "\(count)"])
      #expect(end.status == 0, "\(command): \(end.errors)")
    }
    #expect(try await process.end().status == 0)
  }

  /// Runs a command of the client over a single connection, which must last.
  private func run(_ client: Client, _ command: String, _ path: String, _ count: Int) async throws {
    let program = try await client == .go ? self.compileGo() : self.compileCpp()
    let name = try self.scene.dnsName("/node1")
    let profile = "\(self.scene.directory)/node/profile"
    let end = try await Program(program, [self.scene.address, name, profile, command, path, "\(count)"])
      .end(within: .seconds(14 * 60))
    #expect(end.status == 0 && end.output == "\(command) \(path) \(count)\n", "\(client) \(command): \(end.errors)")
  }

  // MARK: Compiling

  private static let package = "blocktree/v1"

  private static var schemas: [String] {
    get throws {
      try FileManager.default.contentsOfDirectory(atPath: "\(Installed.schema)/\(self.package)").sorted()
    }
  }

  private func compileGo() async throws -> String {
    try await self.compiled("go/client.go") { directory in
      let sources = "\(directory)/src"
      let schema = "\(directory)/schema"
      for folder in [sources, "\(schema)/\(Self.package)"] {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
      }
      // Debian's generator does not know `optional` in proto3. The encoding is the same without it.
      for name in try Self.schemas {
        let text = try String(contentsOfFile: "\(Installed.schema)/\(Self.package)/\(name)", encoding: .utf8)
        try text.replacing("  optional ", with: "  ")
          .write(toFile: "\(schema)/\(Self.package)/\(name)", atomically: true, encoding: .utf8)
      }
      let files = try Self.schemas.map { "\(Self.package)/\($0)" }
      try await Program.succeed("protoc", ["--proto_path=\(schema)", "--go_out=plugins=grpc:\(sources)"] + files)
      // Debian installs the sources of packages as a GOPATH, so nothing is downloaded.
      try await Program.succeed(
        "go", ["build", "-o", "\(directory)/client", "\(Installed.clients)/go/client.go"],
        environment: [
          "GO111MODULE": "off", "GOPATH": "/usr/share/gocode:\(directory)", "GOCACHE": Installed.goCache,
          "GOFLAGS": "",
        ])
    }
  }

  private func compileCpp() async throws -> String {
    try await self.compiled("cpp/client.cpp") { directory in
      // The schema files that the filesystem service's calls need.
      let messages = ["credential", "filesystem", "inode", "sector", "types"]
      let schema = "\(directory)/schema"
      try FileManager.default.copyItem(atPath: Installed.schema, toPath: schema)
      // Code for unused calls, and a parser of its own for each message, take most of the time to compile.
      for name in usually(messages, soak: []) {
        let file = "\(schema)/\(Self.package)/\(name).proto"
        let lines = try String(contentsOfFile: file, encoding: .utf8).components(separatedBy: "\n")
          .filter { !$0.hasPrefix("  rpc ") || !$0.hasSuffix(";") || $0.contains(/rpc (Stat|Read|Write)\(/) }
        try (lines + ["option optimize_for = CODE_SIZE;"]).joined(separator: "\n")
          .write(toFile: file, atomically: true, encoding: .utf8)
      }
      try await Program.succeed(
        "protoc",
        [
          "--proto_path=\(schema)", "--cpp_out=\(directory)", "--grpc_out=\(directory)",
          "--plugin=protoc-gen-grpc=\(Program.path(of: "grpc_cpp_plugin"))",
        ] + messages.map { "\(Self.package)/\($0).proto" })
      let flags = try await Program.succeed("pkg-config", ["--cflags", "--libs", "grpc++", "protobuf"]).output
      let sources = messages.map { "\($0).pb.cc" } + ["filesystem.grpc.pb.cc"]
      let arguments =
        ["-std=c++17", "-Wall", "-Wextra", "-Werror", "-I\(directory)", "-o", "\(directory)/client"]
        + ["\(Installed.clients)/cpp/client.cpp"] + sources.map { "\(directory)/\(Self.package)/\($0)" }
        + flags.split(whereSeparator: \.isWhitespace).map(String.init)
      let end = try await Program("g++", arguments).end(within: .seconds(14 * 60))
      try #require(end.status == 0, "\(end.errors)")
    }
  }

  /// The program that `compile` makes from a source file and the schema. `compile` must write it to `client` in the
  /// directory that it gets. This takes minutes on a small machine, so the program is cached until its sources change.
  private func compiled(_ source: String, _ compile: (String) async throws -> Void) async throws -> String {
    var content = try Data(contentsOf: URL(filePath: "\(Installed.clients)/\(source)"))
    for name in try Self.schemas {
      content += try Data(contentsOf: URL(filePath: "\(Installed.schema)/\(Self.package)/\(name)"))
    }
    let digest = Digest32(sha256: content).bytes.prefix(8).map { String(format: "%02x", $0) }.joined()
    let kept = "\(Installed.compiledClients)/\(source.split(separator: "/")[0])-\(digest)\(usually("", soak: "-soak"))"
    if FileManager.default.isExecutableFile(atPath: kept) { return kept }
    let scratch = try Scratch()
    try await compile(scratch.path)
    try FileManager.default.createDirectory(atPath: Installed.compiledClients, withIntermediateDirectories: true)
    // Another process may have made the same program at the same time.
    let own = "\(kept).\(ProcessInfo.processInfo.processIdentifier)"
    try FileManager.default.copyItem(atPath: "\(scratch.path)/client", toPath: own)
    guard rename(own, kept) == 0 else { throw CocoaError(.fileWriteUnknown) }
    return kept
  }
}
