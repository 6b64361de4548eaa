// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Passes a call to one node unchanged. Once a node may have begun the call, only a read with one request is sent
/// again, and only before its first response.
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
      try await cluster.call(
        timeout: watched.timeout, isRepeatable: { self.isRepeatable }, isReplayable: { !hasAnswered.isSet }
      ) { connection, options in
        if let path = try RequestPaths.firstPath(outside: connection.peer.directory, in: request, of: self.method) {
          try await connection.requireInDirectory(path, cluster.shared.trust, options)
        }
        try await self.send(watched.sending(only: request), over: connection, options)
      }
    }
  }

  /// Whether any node can answer the call a second time. Only its own node knows a handle or an actor.
  private var isRepeatable: Bool {
    guard let call = SchemaCall.named(self.method.fullyQualifiedMethod) else { return false }
    return !call.changesState && call.endpointRoute != "by handle"
  }

  /// Passes a stream of requests to the profile's cluster.
  func passStream(_ call: ByteCall) async throws {
    let cluster: ClusterCaller = self.client.core.defaultCluster
    let hasBegun: Flag = Flag()
    try await cluster.call(timeout: call.timeout, isRepeatable: { false }, isReplayable: { !hasBegun.isSet }) {
      connection, options in
      // Leave a refused node while the requests are still unread.
      try await cluster.shared.trust.require(self.privacy(at: connection), at: connection)
      hasBegun.set()
      var watched: ByteCall = call
      watched.answered = { response in
        // The caller cannot choose a node, so its next stream must go to the leader.
        if let leader = self.leader(namedIn: response) {
          cluster.processes.followLeaderChange(from: connection, to: leader)
        }
        try await call.answered(response)
      }
      try await self.send(watched, over: connection, options)
    }
  }

  /// The leader that a follower names in a session. A session reports NOT_LEADER in its results, not in its status.
  private func leader(namedIn response: [UInt8]) -> KnownProcess? {
    var failures: [Blocktree_V1_Failure]?
    if self.method == Blocktree_V1_FilesystemService.Method.Session.descriptor {
      failures = try? Blocktree_V1_FilesystemServiceSessionResponse(serializedBytes: response).results.map(\.failure)
    } else if self.method == Blocktree_V1_SectorService.Method.Session.descriptor {
      failures = try? Blocktree_V1_SectorServiceSessionResponse(serializedBytes: response).results.map(\.failure)
    }
    for failure in failures ?? [] where !failure.reason.isEmpty {
      if let leader = KnownProcess(leaderIn: BlocktreeError(failure)) { return leader }
    }
    return nil
  }

  /// Passes a call to the node of an open file or another actor. Returns false if the address names no node.
  func pass(_ call: ByteCall, toNodeOf address: String?) async throws -> Bool {
    guard let address, let node = try? ActorAddressParser.process(of: address) else { return false }
    var options: CallOptions = .defaults
    options.timeout = call.timeout
    try await self.send(call, over: self.client.connection(toNode: node, within: nil), options)
    return true
  }

  /// Calls that a node answers at once. They use the streams that all other calls leave free.
  private static let shortCalls: Set<String> = ["Stat", "KeepFiles", "CloseFiles", "Check"]

  private func send(_ call: ByteCall, over connection: NodeConnection, _ options: CallOptions) async throws {
    let monitor: NodeMonitor = self.client.core.shared.monitor
    try await self.confined(call, to: connection.peer.directory).reportingOwnErrors { call in
      try await self.inLane(near: connection) { lane in
        try await monitor.watching(lane) { try await call.send(self.method, over: lane.client, options) }
      }
    }
  }

  private func privacy(at connection: NodeConnection) -> CallPrivacy {
    CallPrivacy(
      service: self.method.service.fullyQualifiedService, method: self.method.method, paths: [],
      atNodeIn: connection.peer.directory)
  }

  /// Makes the call fail at the first request that names a path outside the directory.
  private func confined(_ call: ByteCall, to directory: TreePath) -> ByteCall {
    if directory.isRoot { return call }
    var confined: ByteCall = call
    confined.next = { [method] in
      guard let request = try await call.next() else { return nil }
      if let path = try RequestPaths.firstPath(outside: directory, in: request, of: method) {
        throw BlocktreeError.crossGeneration("\(directory)", "\(path)")
      }
      return request
    }
    return confined
  }

  /// Makes one attempt of a routed call, and returns its answers.
  func exchange(_ request: some SwiftProtobuf.Message, over connection: NodeConnection, _ options: CallOptions)
    async throws -> [[UInt8]]
  {
    let bytes: [UInt8] = try request.serializedBytes()
    return try await self.inLane(near: connection) { lane in
      try await lane.withStallTimeout(options) {
        try await self.call.exchange(bytes, self.method, over: lane.client, $0)
      }
    }
  }

  private func inLane<Result>(near connection: NodeConnection, _ body: (NodeConnection) async throws -> Result)
    async throws -> Result
  {
    if Self.shortCalls.contains(self.method.method) { return try await body(connection) }
    return try await self.client.core.shared.lanes.run(near: connection, body)
  }
}
