// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import NIOPosix
import Synchronization
import TestSupport
import Testing
import Transport
import Trust

extension NodeUnderTest {
  var profile: Profile { get throws { try Profile(contentsOf: "\(self.directory)/profile") } }

  /// Runs `body` with a connection, as the profile's person.
  func withConnection<Result: Sendable>(
    to address: NetworkAddress? = nil, _ body: (NodeConnection) async throws -> Result
  ) async throws -> Result {
    let profile = try self.profile
    let identity = profile.caller.map {
      TransportSecurity.Identity(chain: $0.credential.chain, key: $0.keys.signing)
    }
    let security = try TransportSecurity(root: profile.root, identity: identity)
    let point = try #require(profile.startingPoints.first)
    return try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
      .withConnection(to: address ?? point.address, expecting: point.path, body)
  }
}

/// A value that several tasks can change.
final class Notes<Value: Sendable>: Sendable {
  private let state: Mutex<Value>

  init(_ value: Value) { self.state = Mutex(value) }

  var value: Value { self.state.withLock { $0 } }

  @discardableResult
  func change<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
    self.state.withLock { value in
      var changed = value
      defer { value = changed }
      return body(&changed)
    }
  }
}
