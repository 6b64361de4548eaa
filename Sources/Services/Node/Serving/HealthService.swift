// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

/// `grpc.health.v1`: reports whether the node serves, for the empty name and for each service. All callers may ask.
struct HealthService: Grpc_Health_V1_Health.SimpleServiceProtocol {
  let state: HealthState
  /// The full names of the node's services. If empty, because the process waits for a store, the node does not serve.
  let services: Set<String>

  func check(
    request: Grpc_Health_V1_HealthCheckRequest, context: ServerContext
  ) async throws -> Grpc_Health_V1_HealthCheckResponse {
    guard self.isKnownService(request.service) else {
      throw RPCError(code: .notFound, message: "This node does not have the service.")
    }
    return self.response(self.state.isServing)
  }

  func watch(
    request: Grpc_Health_V1_HealthCheckRequest, response: RPCWriter<Grpc_Health_V1_HealthCheckResponse>,
    context: ServerContext
  ) async throws {
    guard self.isKnownService(request.service) else {
      // The protocol requires an answer instead of an error here, because the service might be added later.
      try await response.write(.with { $0.status = .serviceUnknown })
      for await _ in self.state.changes() {}
      return
    }
    for await isServing in self.state.changes() { try await response.write(self.response(isServing)) }
  }

  private func isKnownService(_ service: String) -> Bool { service.isEmpty || self.services.contains(service) }

  private func response(_ isServing: Bool) -> Grpc_Health_V1_HealthCheckResponse {
    .with { $0.status = isServing && !self.services.isEmpty ? .serving : .notServing }
  }
}

extension HealthService: CallTable {
  private typealias Method = Grpc_Health_V1_Health.Method

  var unaryCalls: [UnaryCall] {
    [UnaryCall(Method.Check.descriptor) { try await self.check(request: $0, context: $1) }]
  }

  var serverStreamingCalls: [SingleRequestMethod] {
    [.init(Method.Watch.descriptor) { try await self.watch(request: $0, response: $1, context: $2) }]
  }
}
