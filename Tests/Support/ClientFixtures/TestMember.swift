// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import GRPCProtobuf
import SwiftProtobuf
import Synchronization

extension RPCRouter {
  /// Answers the calls of one method. A server refuses the methods that have no answer as unimplemented.
  mutating func answer<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
    _ method: MethodDescriptor, _ body: @escaping @Sendable (Request) async throws -> Response
  ) {
    self.registerHandler(
      forMethod: method, deserializer: ProtobufDeserializer<Request>(), serializer: ProtobufSerializer<Response>()
    ) { request, _ in
      let message = try await ServerRequest(stream: request).message
      return StreamingServerResponse(single: ServerResponse(message: try await body(message)))
    }
  }
}

/// The cluster service of a ``MockCluster``'s member. Every member reports the leader.
struct TestMember: RegistrableRPCService {
  let cluster: MockCluster

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    router.answer(Blocktree_V1_ClusterService.Method.GetStatus.descriptor) {
      (_: Blocktree_V1_ClusterServiceGetStatusRequest) -> Blocktree_V1_ClusterServiceGetStatusResponse in
      let (leader, listed) = self.cluster.state.withLock { state in
        state.statusCallCount += 1
        return (state.leader, state.listedMembers)
      }
      return .with { status in
        status.members = listed.map { index in
          let member = self.cluster.members[index]
          return .with { ($0.process, $0.addresses) = (member.path, ["\(member.address)"]) }
        }
        guard let leader else { return }
        status.leader.process = self.cluster.members[leader].path
        status.leader.addresses = ["\(self.cluster.members[leader].address)"]
      }
    }
    router.answer(Blocktree_V1_ClusterService.Method.ListQuotas.descriptor) {
      (_: Blocktree_V1_ListQuotasRequest) -> Blocktree_V1_ListQuotasResponse in
      guard let limits = try self.cluster.state.withLock({ $0.spaceLimits })?.get() else {
        throw RPCError(code: .unimplemented, message: "not in this test")
      }
      return .with { $0.limits = limits }
    }
  }
}
