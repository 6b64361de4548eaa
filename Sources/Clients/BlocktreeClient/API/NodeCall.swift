// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import Transport

/// Passes a call to one node unchanged. It is never sent again once a node may have begun it.
struct NodeCall: Sendable {
  let client: Client
  let method: MethodDescriptor
  let call: ByteCall

  /// Passes one request to the profile's cluster.
  ///
  /// - Parameter followsRedirects: false if the request is bound to that cluster, as by its operation id.
  func pass(_ request: [UInt8], followsRedirects: Bool) async throws {
    let hasAnswered: Flag = Flag()
    var call: ByteCall = self.call
    call.answered = { [answered = call.answered] in
      hasAnswered.set()
      try await answered($0)
    }
    let watched: ByteCall = call
    try await self.client.core.callFollowingRedirects(while: { followsRedirects && !hasAnswered.isSet }) { cluster in
      try await cluster.call(timeout: watched.timeout, isRepeatable: { false }, isReplayable: { !hasAnswered.isSet }) {
        try await watched.sending(only: request).send(self.method, over: $0.client, $1)
      }
    }
  }

  /// Passes a stream of requests to the profile's cluster.
  func passStream(_ call: ByteCall) async throws {
    try await self.client.core.defaultCluster.call(
      timeout: call.timeout, isRepeatable: { false }, isReplayable: { false }
    ) {
      try await call.send(self.method, over: $0.client, $1)
    }
  }

  /// Passes a call to the node of an open file or another actor. Returns false if the address names no node.
  func pass(_ call: ByteCall, toNodeOf address: String?) async throws -> Bool {
    guard let address, let node = try? ActorAddressParser.process(of: address) else { return false }
    var options: CallOptions = .defaults
    options.timeout = call.timeout
    try await call.send(self.method, over: self.client.processConnection(to: node).client, options)
    return true
  }
}
