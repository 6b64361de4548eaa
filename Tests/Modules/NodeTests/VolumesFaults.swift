// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import GRPCProtobuf
import Sectors
import SwiftProtobuf
import Synchronization
import Transport

/// Faults of a process by method, with the number of calls of each method.
final class VolumeFaults: Sendable {
  enum Fault: Sendable {
    /// The request is not applied.
    case refuse(SectorError)
    /// The request is applied, then the closure runs, and the answer is lost.
    case loseAnswer(@Sendable () async throws -> Void)
    /// The call never gets an answer.
    case hang
  }

  private struct State {
    var next: [String: [Fault]] = [:]
    var always: [String: Fault] = [:]
    var counts: [String: Int] = [:]
  }

  private let state = Mutex(State())

  /// Makes the next calls of a method fail in these ways, one after the other.
  func inject(_ faults: Fault..., into method: String) {
    self.state.withLock { $0.next[method, default: []] += faults }
  }

  /// Makes all other calls of a method fail in this way; nil ends it.
  func set(_ fault: Fault?, for method: String) { self.state.withLock { $0.always[method] = fault } }

  func count(_ method: String) -> Int { self.state.withLock { $0.counts[method] ?? 0 } }

  func calling<Answer>(_ method: String, _ body: () async throws -> Answer) async throws -> Answer {
    let fault = self.state.withLock { state -> Fault? in
      state.counts[method, default: 0] += 1
      if state.next[method]?.isEmpty == false { return state.next[method]?.removeFirst() }
      return state.always[method]
    }
    switch fault {
    case nil: return try await body()
    case .refuse(let error): throw error
    case .loseAnswer(let then):
      _ = try await body()
      try await then()
      throw RPCError(code: .unavailable, message: "The answer is lost.")
    case .hang:
      try await Task.sleep(for: .seconds(600))
      throw RPCError(code: .unavailable, message: "")
    }
  }
}

/// Applies faults to all calls of a server.
struct FaultInterceptor: ServerInterceptor {
  let faults: VolumeFaults

  func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingServerRequest<Input>, context: ServerContext,
    next:
      @concurrent @Sendable (StreamingServerRequest<Input>, ServerContext) async throws
      -> StreamingServerResponse<Output>
  ) async throws -> StreamingServerResponse<Output> {
    try await self.faults.calling(context.descriptor.method) { try await next(request, context) }
  }
}

struct VolumeHealth: Grpc_Health_V1_Health.SimpleServiceProtocol {
  func check(
    request: Grpc_Health_V1_HealthCheckRequest, context: ServerContext
  ) async throws -> Grpc_Health_V1_HealthCheckResponse { .with { $0.status = .serving } }

  func watch(
    request: Grpc_Health_V1_HealthCheckRequest, response: RPCWriter<Grpc_Health_V1_HealthCheckResponse>,
    context: ServerContext
  ) async throws {}
}

/// The sector service, with faults in its session streams: operations count as calls of their methods, and are
/// performed one after the other.
struct FaultySectorService: RegistrableRPCService {
  let handler: SectorServiceHandler
  let faults: VolumeFaults

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    self.handler.registerMethods(with: &router)
    // Replaces the handler's own method.
    router.registerHandler(
      forMethod: Blocktree_V1_SectorService.Method.Session.descriptor,
      deserializer: ProtobufDeserializer<Blocktree_V1_SectorServiceSessionRequest>(),
      serializer: ProtobufSerializer<Blocktree_V1_SectorServiceSessionResponse>()
    ) { request, context in
      StreamingServerResponse { response in
        for try await message in request.messages {
          for operation in message.operations {
            let result = try await self.result(of: operation, context)
            try await response.write(.with { $0.results = [result] })
          }
        }
        return [:]
      }
    }
  }

  private func result(
    of operation: Blocktree_V1_SectorOperation, _ context: ServerContext
  ) async throws -> Blocktree_V1_SectorResult {
    var result = Blocktree_V1_SectorResult()
    result.id = operation.id
    do {
      switch operation.operation {
      case .commit(let request):
        result.commit = try await self.faults.calling("Commit") {
          try await self.handler.commit(request: request, context: context)
        }
      case .readRecords(let request):
        result.readRecords = try await self.faults.calling("ReadRecords") {
          try await self.handler.readRecords(request: request, context: context)
        }
      case .allocateInodes(let request):
        result.allocateInodes = try await self.faults.calling("AllocateInodes") {
          try await self.handler.allocateInodes(request: request, context: context)
        }
      // Only the service itself can send these in one message. Tests with faults use the operations that need calls.
      case .readSectors, nil: throw RPCError(code: .unimplemented, message: "")
      }
    } catch let error as SectorError {
      let details = StatusDetails(RPCError(error))
      result.failure = .with {
        $0.code = Int32(details.code.rawValue)
        $0.reason = details.reason ?? ""
        $0.metadata = details.metadata
      }
    }
    return result
  }
}
