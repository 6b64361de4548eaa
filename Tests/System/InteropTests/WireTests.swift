// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// Each case sends bad input, checks the answer, and then stores and reads a file over a new connection. The node's log
/// must show no internal fault at the end.
@Suite(
  "Bad input", .needsMake, .needs("python"), .serialized, .scene(),
  .timeLimit(.minutes(15)))
struct WireTests {
  static let messageChecks = [
    "malformed_protobuf", "random_messages", "an_oversized_message", "no_message_or_two",
    "an_announced_size_that_never_comes",
    "unknown_calls_and_values", "paths_that_are_none", "a_generation_of_others", "stale_versions",
    "operations_that_are_too_old",
  ]

  @Test("the node refuses bad messages, with the reason", arguments: messageChecks)
  func messages(check: String) async throws {
    try await Scene.current.check("wire.py", check)
  }

  static let connectionChecks = [
    "garbage_instead_of_tls", "older_tls_and_other_protocols", "certificates_that_do_not_verify",
    "handshakes_that_dawdle", "garbage_after_the_handshake", "headers_without_end", "pings_and_resets_without_end",
    "a_flood_of_idle_connections",
  ]

  @Test("the node ends bad connections, and no others", arguments: connectionChecks)
  func connections(check: String) async throws {
    try await Scene.current.check("wire.py", check)
  }

  static let streamChecks = [
    "streams_that_never_end", "a_client_that_stops_reading", "writes_that_break_off", "clients_that_vanish",
  ]

  @Test("bad streams leave nothing behind", arguments: streamChecks)
  func streams(check: String) async throws {
    try await Scene.current.check("wire.py", check)
  }

  @Test("this suite runs all checks of the script")
  func complete() async throws {
    #expect(try await Scene.current.checks("wire.py") == Self.messageChecks + Self.connectionChecks + Self.streamChecks)
  }
}
