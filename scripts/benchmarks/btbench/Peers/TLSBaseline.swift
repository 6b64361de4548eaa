// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import Node

/// Transfers a large file from nginx to curl over TLS 1.3, as the reference for bulk transfers.
struct TLSBaseline: Sendable {
  /// The size of the file.
  let transferByteCount: Int
  /// Created when needed, and removed after use.
  let directory: String

  private var log: String { "\(self.directory)/log" }

  func measure(_ figures: inout Figures) async throws {
    let files = FileManager.default
    try files.createDirectory(atPath: "\(self.directory)/www", withIntermediateDirectories: true)
    defer { try? files.removeItem(atPath: self.directory) }
    try self.makeFile()
    _ = try await ExternalProgram.run(
      "openssl",
      [
        "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1", "-subj",
        "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "\(self.directory)/key.pem", "-out",
        "\(self.directory)/certificate.pem",
      ], log: self.log)
    let port = try await FreePort.find()
    let server = try await Nginx.start(in: self.directory, workerCount: 2, http: self.configuration(port: port))
    defer { server.signal(SIGTERM) }
    // Loads the file into the page cache.
    _ = try await self.downloadRate(port, suite: Self.cipherSuites[0].suite)
    for (name, suite) in Self.cipherSuites {
      figures.add(name, try await self.downloadRate(port, suite: suite) / 1e6, "MB/s")
    }
    server.signal(SIGTERM)
    _ = try await server.end(within: .seconds(10))
  }

  /// The cipher suites, and the names of their figures.
  static let cipherSuites = [
    (name: "tls.aes-128-gcm", suite: "TLS_AES_128_GCM_SHA256"),
    (name: "tls.aes-256-gcm", suite: "TLS_AES_256_GCM_SHA384"),
  ]

  /// Downloads the file, and returns bytes per second.
  private func downloadRate(_ port: Int, suite: String) async throws -> Double {
    let lines = try await ExternalProgram.run(
      "curl",
      [
        "--silent", "--show-error", "--fail", "--cacert",
        "\(self.directory)/certificate.pem", "--tls13-ciphers", suite, "--output", "/dev/null", "--write-out",
        "%{speed_download}\\n", "https://127.0.0.1:\(port)/file",
      ], log: self.log)
    guard let speed = lines.last.flatMap({ Double($0) }) else { throw BenchFailure("curl reported no speed") }
    return speed
  }

  private func makeFile() throws {
    let file = "\(self.directory)/www/file"
    guard FileManager.default.createFile(atPath: file, contents: nil), let handle = FileHandle(forWritingAtPath: file)
    else { throw BenchFailure("\(file) cannot be made") }
    defer { try? handle.close() }
    let piece = Data(PseudorandomData.bytes(1 << 20))
    for _ in 0..<self.transferByteCount / piece.count { try handle.write(contentsOf: piece) }
  }

  private func configuration(port: Int) -> String {
    """
    sendfile off;
    output_buffers 2 128k;
    server {
      listen 127.0.0.1:\(port) ssl;
      ssl_protocols TLSv1.3;
      ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384;
      ssl_certificate \(self.directory)/certificate.pem;
      ssl_certificate_key \(self.directory)/key.pem;
      ssl_buffer_size 16k;
      root \(self.directory)/www;
    }
    """
  }
}

/// Reproducible bytes that cannot be compressed.
enum PseudorandomData {
  static func bytes(_ count: Int) -> [UInt8] {
    var state: UInt64 = 0x9E37_79B9_7F4A_7C15
    return (0..<count).map { _ in
      // xorshift64
      state ^= state << 13
      state ^= state >> 7
      state ^= state << 17
      return UInt8(truncatingIfNeeded: state >> 32)
    }
  }
}
