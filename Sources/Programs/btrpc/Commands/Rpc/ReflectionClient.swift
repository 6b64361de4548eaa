// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Trees

/// Queries the reflection service of an exposed server: version v1, or else v1alpha.
actor ReflectionClient {
  private let server: ExposedServer
  private let metadata: Metadata
  private let timeout: Duration?
  /// The versions that the server may know. Both have the same messages.
  private var methods: [MethodDescriptor] = [
    Grpc_Reflection_V1_ServerReflection.Method.ServerReflectionInfo.descriptor,
    Grpc_Reflection_V1alpha_ServerReflection.Method.ServerReflectionInfo.descriptor,
  ]

  init(_ server: ExposedServer, metadata: Metadata, timeout: Duration?) {
    self.server = server
    self.metadata = metadata
    self.timeout = timeout
  }

  /// - Returns: the answer, without files if the server does not have the symbol or file.
  func ask(
    _ request: Grpc_Reflection_V1_ServerReflectionRequest
  ) async throws -> Grpc_Reflection_V1_ServerReflectionResponse {
    guard let bytes = try await self.exchange(request.serializedBytes()),
      let answer = try? Grpc_Reflection_V1_ServerReflectionResponse(serializedBytes: bytes)
    else { throw Self.failure("the answer is not valid") }
    if case .errorResponse(let error) = answer.messageResponse, error.errorCode != RPCError.Code.notFound.rawValue {
      throw Self.failure(error.errorMessage)
    }
    return answer
  }

  private func exchange(_ request: [UInt8]) async throws -> [UInt8]? {
    for method in self.methods {
      let unsent = Mutex<[UInt8]?>(request)
      let answer = Mutex<[UInt8]?>(nil)
      do {
        try await self.server.call(
          method,
          ByteCall(
            metadata: self.metadata, timeout: self.timeout, next: { unsent.withLock { $0.take() } },
            answered: { bytes in answer.withLock { $0 = bytes } }))
        self.methods = [method]
        return answer.withLock { $0 }
      } catch let error as RPCError {
        // Some servers report an unknown symbol in the call's status.
        if error.code == .notFound { return [] }
        guard error.code == .unimplemented else { throw Self.failure(try JSONCall.statusText(error)) }
      }
    }
    throw CommandFailure("the server has no reflection; enable it, or use --descriptors")
  }

  private static func failure(_ reason: String) -> CommandFailure {
    CommandFailure("the server's reflection failed: \(reason)")
  }
}
