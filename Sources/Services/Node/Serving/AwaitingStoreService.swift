// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import GRPCProtobuf
internal import Sectors
internal import Transport
internal import Trust

/// Refuses anonymous clients while the process waits for a store, so that they try another process or wait. Without
/// this service, the answer would be that the process does not have these calls at all.
struct AwaitingStoreService: RegistrableRPCService {
  /// The calls that anonymous clients make.
  private static let methods =
    Blocktree_V1_FilesystemService.Method.descriptors + Blocktree_V1_DiscoveryService.Method.descriptors
    + Blocktree_V1_InvitationService.Method.descriptors

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    router.refuse(Self.methods) { context in
      // Only other processes can connect with a credential. They take this answer for that of a process without a
      // store, and ask the next one at once.
      context.caller.credential == nil
        ? RPCError(SectorError.notServing) : RPCError(code: .unimplemented, message: "This node has no store yet.")
    }
  }
}

extension RPCRouter {
  /// Answers all these methods with an error, except the node's proof.
  mutating func refuse(_ methods: [MethodDescriptor], with refusal: @escaping @Sendable (ServerContext) -> RPCError) {
    for method in methods where method != NodeProofs.method {
      // No request is read, so its type does not matter.
      self.registerHandler(
        forMethod: method, deserializer: ProtobufDeserializer<Blocktree_V1_StatRequest>(),
        serializer: ProtobufSerializer<Blocktree_V1_StatResponse>()
      ) { _, context in throw refusal(context) }
    }
  }
}
