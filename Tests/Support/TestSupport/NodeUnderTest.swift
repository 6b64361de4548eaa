// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The files of a `btnode` under test: its directory, and one log for all processes that run there. They are removed
/// with the last copy of this value.
package struct NodeUnderTest: Sendable {
  package let scratch: Scratch
  package var directory: String { "\(self.scratch.path)/node" }
  private var log: String { "\(self.scratch.path)/log" }

  package var logText: String {
    String(decoding: FileManager.default.contents(atPath: self.log) ?? Data(), as: UTF8.self)
  }

  /// Makes the surrounding folder only: the node's directory does not exist yet.
  package init() throws { self.scratch = try Scratch() }

  /// Runs `btnode init` for a public domain without a trash. There, modes alone decide about access, and a removal
  /// frees its space at once. The root key is beside the directory, and linked into it.
  package static func makePublicDomain(_ options: [String]) async throws {
    guard let directory = options.drop(while: { $0 != "--dir" }).dropFirst().first else { throw TestError("no --dir") }
    let key = Self.rootKey(beside: directory)
    try await Program.succeed("btnode", ["init", "--public", "--trash-days", "0", "--root-key-to", key] + options)
    try Self.linkRootKey(into: directory)
  }

  package static func rootKey(beside directory: String) -> String { "\(directory)-root-key.pem" }

  /// Makes `root-key.pem` in a node's directory a link to the key beside it. So `btnode restore` finds the key without
  /// an option, and the doctor has no objection.
  package static func linkRootKey(into directory: String) throws {
    try FileManager.default.createSymbolicLink(
      atPath: "\(directory)/root-key.pem", withDestinationPath: Self.rootKey(beside: directory))
  }

  /// Initializes a public domain whose process listens on a free port. No other test takes that port.
  package static func initialized() async throws -> NodeUnderTest {
    let node = try NodeUnderTest()
    try await Self.makePublicDomain(["--dir", node.directory, "--listen", "\(Self.newHost()):0"])
    return node
  }

  /// A random address of the loopback interface. Other tests use other addresses, so its ports stay free.
  package static func newHost() -> String {
    "127." + (0..<3).map { _ in "\(UInt8.random(in: 1...254))" }.joined(separator: ".")
  }

  package func launch(_ arguments: [String], environment: [String: String] = [:]) throws -> Program {
    try Program("btnode", arguments, environment: environment, log: self.log, isStoppable: true)
  }

  /// Starts the node, and waits until it serves.
  package func start(_ more: [String] = [], environment: [String: String] = [:]) async throws -> Program {
    let process = try self.launch(["run", "--dir", self.directory] + more, environment: environment)
    try await process.ready()
    return process
  }

  /// Runs `btnode` until it ends.
  package func run(_ arguments: [String]) async throws -> Program.End { try await self.launch(arguments).end() }
}

extension Program {
  /// Waits for the line that `btnode` prints when it serves.
  @discardableResult
  package func ready() async throws -> String {
    let line = try await self.line() ?? ""
    guard line.hasPrefix("ready ") else { throw TestError("not ready: \(line)\n\(self.errors.suffix(4_000))") }
    return line
  }

  /// Stops the process by SIGTERM, as an operator does. Fails unless it ends with status 0.
  @discardableResult
  package func stop() async throws -> End {
    self.signal(SIGTERM)
    let end = try await self.end()
    guard end.status == 0 else { throw TestError("should have stopped: \(end)") }
    return end
  }
}
