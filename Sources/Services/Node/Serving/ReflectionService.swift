// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Support

/// `grpc.reflection.v1`: describes the node's services to tools that have no schema. All callers may ask, because the
/// schema is public.
struct ReflectionService: Grpc_Reflection_V1_ServerReflection.SimpleServiceProtocol {
  let reflection: SchemaReflection

  func serverReflectionInfo(
    request: RPCAsyncSequence<Grpc_Reflection_V1_ServerReflectionRequest, any Error>,
    response: RPCWriter<Grpc_Reflection_V1_ServerReflectionResponse>, context: ServerContext
  ) async throws {
    try await race {
      for try await question in request { try await response.write(self.reflection.answer(to: question)) }
    } against: {
      // A tool may keep its stream open for any time, but must not delay the node's shutdown.
      try await context.cancellation.cancelled
    }
  }
}

/// `grpc.reflection.v1alpha`: the same service for tools that do not know version 1.
struct AlphaReflectionService: Grpc_Reflection_V1alpha_ServerReflection.SimpleServiceProtocol {
  let service: ReflectionService

  func serverReflectionInfo(
    request: RPCAsyncSequence<Grpc_Reflection_V1_ServerReflectionRequest, any Error>,
    response: RPCWriter<Grpc_Reflection_V1_ServerReflectionResponse>, context: ServerContext
  ) async throws {
    try await self.service.serverReflectionInfo(request: request, response: response, context: context)
  }
}
