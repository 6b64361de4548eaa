// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Node

/// The programs, certificates and logs of a system for comparison.
struct NetworkBaselineFiles: Sendable {
  let programDirectory: String
  /// The directory for certificates and the log. Created together with the certificates.
  let scratchDirectory: String

  private static let processTimeout = Duration.seconds(30)

  var authority: String { "\(self.scratchDirectory)/authority.pem" }
  var certificate: String { "\(self.scratchDirectory)/certificate.pem" }
  var key: String { "\(self.scratchDirectory)/key.pem" }
  var log: String { "\(self.scratchDirectory)/log" }

  /// The path of a program.
  ///
  /// - Parameter script: the script that installs the program.
  /// - Throws: ``MissingProgram`` if the program is not installed.
  func requireProgram(_ name: String, from script: String) throws -> String {
    let path = "\(self.programDirectory)/\(name)"
    guard FileManager.default.isExecutableFile(atPath: path) else {
      throw MissingProgram("\(path) is missing: \(script)")
    }
    return path
  }

  /// Makes one certificate for both sides, and an authority: Erlang refuses self-signed certificates.
  func makeCertificates() async throws {
    try FileManager.default.createDirectory(atPath: self.scratchDirectory, withIntermediateDirectories: true)
    let authorityKey = "\(self.scratchDirectory)/authority-key.pem"
    let request = [
      "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
    ]
    _ = try await ExternalProgram.run(
      "openssl", request + ["-subj", "/CN=authority", "-keyout", authorityKey, "-out", self.authority], log: self.log)
    _ = try await ExternalProgram.run(
      "openssl",
      request + [
        "-CA", self.authority, "-CAkey", authorityKey, "-subj", "/CN=localhost", "-addext",
        "subjectAltName=IP:127.0.0.1,DNS:localhost", "-keyout", self.key, "-out", self.certificate,
      ], log: self.log)
  }

  /// Removes the directory.
  func remove() { try? FileManager.default.removeItem(atPath: self.scratchDirectory) }

  /// Starts a server, and waits until it reports that it is ready.
  func startServer(_ program: String, _ arguments: [String]) async throws -> NodeChildProcess {
    let process = try ExternalProgram.start(program, arguments, log: self.log)
    guard try await process.line(within: Self.processTimeout) == "ready" else {
      throw BenchFailure("\(program) did not become ready\(ExternalProgram.tail(of: self.log))")
    }
    return process
  }
}

/// A program that generates load for the system to which it connects, and reports the rate.
struct LoadGeneratorProgram: Sendable {
  let executable: String
  /// The arguments for connecting to the system.
  let arguments: [String]
  let log: String

  /// The output of the load generator.
  private struct LoadOutput: Decodable {
    /// The number of answered calls, or of handled messages that need no answer. For a download, the number of bytes.
    let count: Int
    let seconds: Double
  }

  /// Runs a load, and returns operations per second. For a download, returns bytes per second.
  func measureRate(_ operation: String, inFlight: Int, _ scale: Scale) async throws -> Double {
    let lines = try await ExternalProgram.run(
      self.executable,
      self.arguments + [
        "-operation", operation, "-in-flight", "\(inFlight)", "-milliseconds", "\(scale.loadMilliseconds)",
      ], log: self.log)
    guard let line = lines.last, let answer = try? JSONDecoder().decode(LoadOutput.self, from: Data(line.utf8)),
      answer.seconds > 0
    else { throw BenchFailure("the load generator gave no result\(ExternalProgram.tail(of: self.log))") }
    return Double(answer.count) / answer.seconds
  }
}
