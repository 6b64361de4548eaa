// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
internal import Node

/// The measured node: a process on the loopback interface that serves a new domain.
struct BenchNode: Sendable {
  let ownerProfile: Profile
  let profileDirectory: String
  private let process: NodeChildProcess

  private static let processTimeout = Duration.seconds(30)

  /// The arguments that make a domain for measurements. It has no trash, like the systems that it is compared with.
  static func initArguments(home: String) -> [String] {
    // A run may use a directory again, but the file for the root key must be new.
    let key: String = "\(home)-root-key-\(UInt32.random(in: .min ... .max)).pem"
    return ["init", "--public", "--trash-days", "0", "--dir", home, "--listen", "127.0.0.1:0", "--root-key-to", key]
  }

  /// Makes a domain, and starts its process.
  ///
  /// - Parameters:
  ///   - home: the process's directory; must not exist.
  ///   - log: the file for its standard error.
  static func start(_ executable: String, home: String, log: String) async throws -> BenchNode {
    _ = try await ExternalProgram.run(executable, Self.initArguments(home: home), log: log)
    let process = try ExternalProgram.start(executable, ["run", "--dir", home], log: log)
    guard let line = try await process.line(within: self.processTimeout), line.hasPrefix("ready ") else {
      throw BenchFailure("the node did not become ready")
    }
    let directory = "\(home)/profile"
    let profile = try Profile(contentsOf: directory)
    try await withClient(profile) { _ = try await $0.makeDirectory(NodeMeasurements.testDirectory) }
    return BenchNode(ownerProfile: profile, profileDirectory: directory, process: process)
  }

  var pid: Int32 { self.process.pid }

  /// Shuts the node down normally.
  func stop() async throws {
    self.process.signal(SIGTERM)
    guard try await self.process.end(within: Self.processTimeout) == .exited(0) else {
      throw BenchFailure("the node did not shut down cleanly")
    }
  }
}
