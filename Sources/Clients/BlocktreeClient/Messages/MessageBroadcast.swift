// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport

/// The outcome of a message to all hosts of a service, for one of them.
public struct HostResult<Answer: Sendable>: Sendable {
  /// The path of the process that the program is attached to.
  public var process: String
  /// The address of the program. Empty for a process that did not list its programs: these got no message.
  public var actor: String
  public var result: Result<Answer, BlocktreeError>
}

extension Client {
  /// Calls each program that hosts a service in a directory, at most once, and waits for all outcomes.
  ///
  /// - Parameter patience: how long to wait for each answer.
  /// - Throws: only before the first message: ``BlocktreeError/Reason/noSuchService`` if no program hosts the service,
  ///   or another error if the hosts cannot be listed. `CancellationError` at any time.
  public func callAll(
    _ service: String, scope: String, _ payload: MessagePayload, patience: Duration = .seconds(10)
  ) async throws -> [HostResult<MessagePayload>] {
    let broadcast = MessageBroadcast(client: self, service: service, scope: try self.treePath(scope))
    return try await broadcast.run(timeout: patience) { connection, actor, options in
      let request = Blocktree_V1_CallRequest.with {
        ($0.scope, $0.service, $0.actor, $0.payload) = (broadcast.scope, service, actor, payload.message)
        $0.timeoutMs = Self.milliseconds(patience)
        if let origin = MessageOrigin.outgoing(self.core.shared.trace).message { $0.origin = origin }
      }
      return MessagePayload(try await connection.messaging.call(request, options: options).payload)
    }
  }

  /// Sends a message without a reply to each program that hosts a service in a directory. A success means that the
  /// program has received it. Throws as ``callAll(_:scope:_:patience:)`` does.
  public func sendAll(
    _ service: String, scope: String, _ payload: MessagePayload, lifetime: Duration? = nil
  ) async throws -> [HostResult<Void>] {
    let expiry = lifetime.map { ContinuousClock.now + $0 }
    let broadcast = MessageBroadcast(client: self, service: service, scope: try self.treePath(scope))
    return try await broadcast.run(timeout: self.sendTimeout(lifetime)) { connection, actor, options in
      let request = Blocktree_V1_SendRequest.with {
        ($0.scope, $0.service, $0.actor, $0.payload) = (broadcast.scope, service, actor, payload.message)
        $0.timeoutMs = Self.milliseconds(until: expiry)
        if let origin = MessageOrigin.outgoing(self.core.shared.trace).message { $0.origin = origin }
      }
      _ = try await connection.messaging.send(request, options: options)
    }
  }
}

/// Lists the hosts of a service, and delivers one message to each.
private struct MessageBroadcast: Sendable {
  private static let concurrentMessagesMax: Int = 32

  let client: Client
  let service: String
  let scope: String

  func run<Answer: Sendable>(
    timeout: Duration?,
    _ deliver: @escaping @Sendable (NodeConnection, _ actor: String, CallOptions) async throws -> Answer
  ) async throws -> [HostResult<Answer>] {
    // An empty name would list the hosts of all services.
    guard !self.service.isEmpty else { throw BlocktreeError.invalid("The service has no name.", field: "service") }
    let listed = try await self.client.hosts(of: self.service, in: self.scope)
    let hosts = listed.hosts.filter { $0.kind == .messages }
    guard !hosts.isEmpty || !listed.unlistedProcesses.isEmpty else {
      throw BlocktreeError(
        code: .notFound, reason: .noSuchService, message: "no program hosts the service \(self.service) there",
        metadata: ["scope": self.scope])
    }
    let results = Mutex<[HostResult<Answer>]>([])
    try await Parallel.forEach(hosts, limit: Self.concurrentMessagesMax) { host in
      let result: Result<Answer, BlocktreeError>
      do {
        result = .success(
          try await self.client.callNode(host.process, timeout: timeout) { try await deliver($0, host.actor, $1) })
      } catch {
        try Task.checkCancellation()
        result = .failure(try BlocktreeError(thrown: error))
      }
      results.withLock { $0.append(HostResult(process: host.process, actor: host.actor, result: result)) }
    }
    let unlisted: [HostResult<Answer>] = listed.unlistedProcesses.map { process in
      let error = BlocktreeError(
        code: .unavailable, reason: .peerUnreachable, message: "\(process) did not list its programs", retry: .later)
      return HostResult(process: process, actor: "", result: .failure(error))
    }
    return results.withLock { $0 }.sorted { $0.actor < $1.actor } + unlisted
  }
}
