// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Generated sources")
struct GeneratedTests {
  @Test("The generated sources match the schema")
  func isCurrent() async throws {
    try await Program.succeed(Installed.path("scripts/check-generated"), ["--digests"])
  }

  @Test(
    "The check names an input or a generated file that was edited",
    arguments: [
      "Schema/blocktree/v1/types.proto", "scripts/generate", "scripts/generate-go", "Generated/DescriptorSet.swift",
      "Sources/Clients/go/blocktreev1/types.pb.go",
    ])
  func edited(path: String) async throws {
    let package = try PackageCopy()
    try package.append("\n", to: path)
    try await package.expectCheckFails(naming: path)
  }

  @Test(
    "The check names a generated file that was added or removed",
    arguments: ["Generated/DescriptorSet.swift", "Sources/Clients/go/blocktreev1/types.pb.go"])
  func addedOrRemoved(path: String) async throws {
    let package = try PackageCopy()
    try Data().write(to: package.url("\(path).new"))
    try await package.expectCheckFails(naming: "\(path).new")
    for name in [path, "\(path).new"] { try FileManager.default.removeItem(at: package.url(name)) }
    try await package.expectCheckFails(naming: path)
  }
}

@Suite("Generated sources in a build")
struct GeneratedForBuildTests {
  @Test("A build copies the generated sources, and does not touch unchanged ones")
  func copies() async throws {
    let package = try PackageCopy()
    // This works without protoc.
    let first = try await package.provide(["DescriptorSet.swift", "blocktree_v1_sector.grpc.swift"], hasProtoc: false)
    #expect(first.status == 0, "\(first)")
    #expect(try package.names(in: "output") == ["DescriptorSet.swift", "blocktree_v1_sector.grpc.swift"])
    for name in try package.names(in: "output") {
      #expect(try package.contents(of: "output/\(name)") == (try package.contents(of: "Generated/\(name)")))
    }

    let old = Date(timeIntervalSince1970: 1_000_000)
    try package.setTime(of: "output/DescriptorSet.swift", to: old)
    try Data("changed".utf8).write(to: package.url("output/blocktree_v1_sector.grpc.swift"))
    let second = try await package.provide(["DescriptorSet.swift", "blocktree_v1_sector.grpc.swift"], hasProtoc: false)
    #expect(second.status == 0, "\(second)")
    #expect(try package.time(of: "output/DescriptorSet.swift") == old)
    let name = "blocktree_v1_sector.grpc.swift"
    #expect(try package.contents(of: "output/\(name)") == (try package.contents(of: "Generated/\(name)")))
  }

  @Test("If the schema has changed and protoc is missing, the error says what to install")
  func needsProtoc() async throws {
    let package = try PackageCopy()
    try package.append("// One more line.\n", to: "Schema/blocktree/v1/types.proto")
    let end = try await package.provide(["blocktree_v1_types.pb.swift"], hasProtoc: false)
    #expect(end.status == 1)
    #expect(end.errors.contains("apt-get install protobuf-compiler"))
    #expect(try package.names(in: "output") == [])
  }

  @Test("A build adds calls that it has not planned to the file with their messages")
  func unplannedCalls() async throws {
    let package = try PackageCopy()
    let generator = "#!/bin/sh\ncd \"$2\" && echo messages > a.pb.swift && echo calls > a.grpc.swift\n"
    try Data(generator.utf8).write(to: package.url("scripts/generate"))
    let end = try await package.provide(["a.pb.swift"], hasProtoc: false)
    #expect(end.status == 0 && end.errors.contains("make generate"), "\(end)")
    #expect(try package.contents(of: "output/a.pb.swift") == Data("messages\ncalls\n".utf8))
  }

  @Test(
    "A build generates the messages and calls of a changed schema",
    .enabled(if: PackageCopy.hasGenerators, "Only 'make soak' runs it."))
  func generates() async throws {
    let package = try PackageCopy()
    // When the build was planned, this file had no service.
    let name = "blocktree_v1_types.pb.swift"
    try package.append(
      """
      // One more.
      message Pigeon {}
      // Where it is kept.
      service PigeonLoft {
        // Sends it.
        rpc Send(Pigeon) returns (Pigeon);
      }
      """, to: "Schema/blocktree/v1/types.proto")
    let end = try await package.provide([name], hasProtoc: true)
    #expect(end.status == 0, "\(end)")
    #expect(end.errors.contains("make generate"))
    let sources = String(decoding: try package.contents(of: "output/\(name)"), as: UTF8.self)
    #expect(sources.contains("struct Blocktree_V1_Pigeon:"))
    #expect(sources.contains("public enum Blocktree_V1_PigeonLoft"))
  }
}

/// A copy of the files from which a build generates sources, so that tests can change them.
private struct PackageCopy {
  private let folder: Scratch

  /// All programs that the scripts call, except protoc.
  private static let programs = [
    "bash", "cat", "cmp", "dirname", "env", "find", "mkdir", "mktemp", "rm", "sed", "sha256sum", "sort", "xargs",
  ]

  /// Whether `make generate` or `make soak` has built the generators.
  static var hasGenerators: Bool {
    FileManager.default.isExecutableFile(atPath: Installed.path(".build/release/protoc-gen-grpc-swift-2"))
  }

  init() throws {
    self.folder = try Scratch()
    for name in [".build", "bin", "output", "Sources/Clients/go"] {
      try FileManager.default.createDirectory(at: self.url(name), withIntermediateDirectories: true)
    }
    for name in ["Schema", "Generated", "scripts", "Package.swift", "Sources/Clients/go/blocktreev1"] {
      try FileManager.default.copyItem(at: Built.package.appending(path: name), to: self.url(name))
    }
    for name in Self.programs {
      try FileManager.default.createSymbolicLink(
        atPath: self.path("bin/\(name)"), withDestinationPath: try Program.path(of: name))
    }
    try FileManager.default.createSymbolicLink(
      at: self.url(".build/release"), withDestinationURL: Built.package.appending(path: ".build/release"))
  }

  func url(_ path: String) -> URL { URL(filePath: self.folder.path).appending(path: path) }
  private func path(_ path: String) -> String { "\(self.folder.path)/\(path)" }

  /// Runs the command that the build plugin plans.
  func provide(_ names: [String], hasProtoc: Bool) async throws -> Program.End {
    try await Program.run(
      self.path("scripts/provide-generated"), [self.path("output")] + names,
      environment: ["PATH": hasProtoc ? "/usr/bin:/bin" : self.path("bin")])
  }

  func expectCheckFails(naming path: String) async throws {
    let end = try await Program.run(self.path("scripts/check-generated"), ["--digests"])
    #expect(end.status == 1 && end.errors.contains("/\(self.url(path).lastPathComponent)\n"), "\(end)")
  }

  func names(in folder: String) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: self.path(folder)).sorted()
  }

  func contents(of path: String) throws -> Data { try Data(contentsOf: self.url(path)) }

  func append(_ text: String, to path: String) throws {
    try (self.contents(of: path) + Data(text.utf8)).write(to: self.url(path))
  }

  func time(of path: String) throws -> Date? {
    try FileManager.default.attributesOfItem(atPath: self.path(path))[.modificationDate] as? Date
  }

  func setTime(of path: String, to date: Date) throws {
    try FileManager.default.setAttributes([.modificationDate: date], ofItemAtPath: self.path(path))
  }
}
