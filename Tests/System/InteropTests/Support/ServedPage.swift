// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// A running `btrpc web`.
struct ServedPage {
  struct Addresses: Decodable {
    struct WebDAV: Decodable {
      var url: String
      var user: String
      var password: String
    }

    var url: String
    var webDAV: WebDAV

    /// Such as `http://127.0.0.1:8017`.
    var origin: String { self.url.components(separatedBy: "/?")[0] }
    var port: String { self.origin.components(separatedBy: ":").last ?? "" }
  }

  let program: Program
  let addresses: Addresses

  /// - Parameter profile: the profile whose permissions apply.
  static func start(_ profile: String, _ options: [String] = []) async throws -> ServedPage {
    let program = try Program("btrpc", ["--profile", profile, "--json", "web"] + options)
    var addresses: Addresses?
    try await eventually("The page is served.") {
      guard program.isRunning else { throw TestError("btrpc web has ended: \(program.errors)") }
      addresses = try? JSONDecoder().decode(Addresses.self, from: program.output)
      return addresses != nil
    }
    guard let addresses else { throw TestError("no address") }
    return ServedPage(program: program, addresses: addresses)
  }

  /// Ends the program by SIGINT, as Ctrl-C does.
  func end() async throws {
    self.program.signal(SIGINT)
    let end = try await self.program.end()
    guard end.status == 0 else { throw TestError("should have ended: \(end)") }
  }
}
