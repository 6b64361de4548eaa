// SPDX-License-Identifier: Apache-2.0

internal import Foundation

/// `btnode` and `btrpc`, used to create a domain like a real one.
struct NodePrograms: Sendable {
  let btnodePath: String
  let btrpcPath: String
  /// The file for their standard error.
  let log: String

  /// - Throws: if a program is missing.
  init(_ setup: BenchSetup, log: String) throws {
    for program in [setup.btnodePath, setup.btrpcPath] where !FileManager.default.isExecutableFile(atPath: program) {
      throw BenchFailure("\(program) is missing")
    }
    self.btnodePath = setup.btnodePath
    self.btrpcPath = setup.btrpcPath
    self.log = log
  }

  /// Creates a domain with its first process. The caller must start the process.
  func makeDomain(in directory: String) async throws {
    _ = try await ExternalProgram.run(self.btnodePath, BenchNode.initArguments(home: directory), log: self.log)
  }

  /// Adds a process to the domain, and gives it its credential. The caller must start the process.
  ///
  /// - Parameters:
  ///   - directory: the process's directory; must not exist. Temporary files are stored beside it.
  ///   - path: the path of its credential.
  ///   - services: its services, separated by commas.
  ///   - owner: a profile with permission to add processes.
  func addProcess(_ directory: String, as path: String, services: String, owner: String) async throws {
    let (request, package) = ("\(directory).request", "\(directory).package")
    defer { for file in [request, package] { try? FileManager.default.removeItem(atPath: file) } }
    let lines = try await ExternalProgram.run(
      self.btnodePath, ["request", "--dir", directory, "--listen", "127.0.0.1:0"], log: self.log)
    try (lines.joined(separator: "\n") + "\n").write(toFile: request, atomically: true, encoding: .utf8)
    _ = try await ExternalProgram.run(
      self.btrpcPath,
      [
        "node", "add", "--profile", owner, path, "--services", services, "--request", request, "--output", package,
      ], log: self.log)
    _ = try await ExternalProgram.run(
      self.btnodePath, ["join", "--dir", directory, "--credential", package], log: self.log)
  }

  private struct NodeDescription: Decodable {
    let listen: String
  }

  /// The `host:port` at which a process listens, from its `node.json`.
  static func address(of directory: String) throws -> String {
    let file = URL(fileURLWithPath: "\(directory)/node.json")
    return try JSONDecoder().decode(NodeDescription.self, from: Data(contentsOf: file)).listen
  }
}
