// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import Trust

/// The peer of a connection, as proved by its TLS handshake.
package struct ConnectionIdentity: Sendable {
  /// Comes from the verified certificate chain; anonymous if the client showed none.
  package let caller: Caller
  /// For logs, such as `[IPv4]10.0.0.7:51312`. Proves nothing.
  package let remoteAddress: String
  /// Whether the client has offered the server's own ``NodeProtocol``. Stock gRPC clients offer none.
  package var hasCurrentProtocol: Bool = true
}

/// Transport data that the handler of a call can read.
///
/// A class, because handlers look it up several times in each call.
final class CallOrigin: ServerContext.TransportSpecific {
  let connection: ConnectionIdentity
  let direct: DirectStream?
  let executor: EventLoopExecutor
  /// Whether only the leader of the cluster should perform the call; see ``LeaderOnlyHeader``.
  let requiresLeader: Bool
  let abandonment: CallAbandonment?
  let deadline: ContinuousClock.Instant?
  let flow: RequestFlow?
  let callerCheck: CallerCheck?

  init(
    connection: ConnectionIdentity, direct: DirectStream?, executor: EventLoopExecutor, requiresLeader: Bool,
    abandonment: CallAbandonment? = nil, deadline: ContinuousClock.Instant? = nil, flow: RequestFlow? = nil,
    callerCheck: CallerCheck? = nil
  ) {
    self.callerCheck = callerCheck
    self.abandonment = abandonment
    self.connection = connection
    self.deadline = deadline
    self.direct = direct
    self.executor = executor
    self.flow = flow
    self.requiresLeader = requiresLeader
  }
}

extension ServerContext {
  private var origin: CallOrigin? { self.transportSpecific as? CallOrigin }

  /// The connection over which the call arrived; nil when another transport serves the call.
  package var connection: ConnectionIdentity? { self.origin?.connection }

  /// Runs the task of the call; nil when another transport serves the call.
  package var executor: EventLoopExecutor? { self.origin?.executor }

  /// Nil when another transport serves the call.
  package var abandonment: CallAbandonment? { self.origin?.abandonment }

  /// When the call is cancelled, by the caller's `grpc-timeout`; nil without one.
  package var deadline: ContinuousClock.Instant? { self.origin?.deadline }

  /// Nil if the call's answers need no check.
  package var callerCheck: CallerCheck? { self.origin?.callerCheck }

  /// Pauses the call's stream of requests; nil when another transport serves the call.
  var requestFlow: RequestFlow? { self.origin?.flow }

  /// The messages of a call to one of the transport's direct methods.
  ///
  /// - Throws: `RPCError` when the method is not direct.
  package var directStream: DirectStream {
    get throws {
      guard let direct = self.origin?.direct else {
        throw RPCError(code: .unimplemented, message: "The method is not served here.")
      }
      return direct
    }
  }

  /// Whether the caller wants the leader of the cluster to perform the call, and follows a redirect to the leader: see
  /// ``LeaderOnlyHeader``.
  package var requiresLeader: Bool { self.origin?.requiresLeader ?? false }

  /// The caller, taken only from the verified certificate chain of the connection; anonymous without a chain.
  package var caller: Caller { self.origin?.connection.caller ?? .anonymous }
}
