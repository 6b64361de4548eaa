// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
private import Synchronization
internal import Transport
internal import Trust

/// Calls an exposed gRPC server through one process, with messages as bytes. A call is never sent twice.
package struct ExposedServer: Sendable {
  fileprivate let connection: NodeConnection
  fileprivate let target: Metadata

  /// Makes a call of any of the four kinds.
  ///
  /// - Parameters:
  ///   - received: takes the first metadata of the answer, and its trailers if the call succeeds.
  ///   - next: gives the requests; nil after the last one. An error cancels the call.
  ///   - answered: takes the answers.
  /// - Throws: the errors of the closures, or `RPCError`. The server's own errors never have a reason of Blocktree.
  package func call(
    _ method: MethodDescriptor, metadata: Metadata = [:], timeout: Duration?,
    received: @Sendable @escaping (Metadata) -> Void = { _ in },
    next: @Sendable @escaping () async throws -> [UInt8]?, answered: @Sendable @escaping ([UInt8]) async throws -> Void
  ) async throws {
    var (metadata, options) = (metadata, CallOptions.defaults)
    metadata.add(contentsOf: self.target)
    options.timeout = timeout
    let thrown = Mutex<(any Error)?>(nil)
    let request = StreamingClientRequest<[UInt8]>(metadata: metadata) { writer in
      while let message = try await Client.storingThrownError(thrown, next) { try await writer.write(message) }
    }
    do {
      try await self.connection.client.bidirectionalStreaming(
        request: request, descriptor: method, serializer: PlainBytes(), deserializer: PlainBytes(), options: options
      ) { response in
        let contents = try response.accepted.get()
        received(contents.metadata)
        for try await part in contents.bodyParts {
          switch part {
          case .message(let message): try await Client.storingThrownError(thrown) { try await answered(message) }
          case .trailingMetadata(let trailers): received(trailers)
          }
        }
      }
    } catch {
      throw thrown.withLock { $0 } ?? error
    }
  }
}

private struct PlainBytes: MessageSerializer, MessageDeserializer {
  func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) -> Bytes { Bytes(message) }
  func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) -> [UInt8] { bytes.withUnsafeBytes { Array($0) } }
}

extension Client {
  /// Finds a process of the scope that passes this client's calls on to an exposed server.
  ///
  /// - Throws: ``BlocktreeError``; `CancellationError`.
  package func exposedServer(_ service: String, scope: String) async throws -> ExposedServer {
    let name = try ExposedName(service, in: scope, self)
    let processes = LocalProcesses.localFirst(try await name.processes().shuffled())
    return try await withThrowingTaskGroup(of: NodeConnection.self) { group in
      defer { group.cancelAll() }
      for (index, process) in processes.enumerated() {
        group.addTask {
          // Do not wait long for a process that hangs.
          try await Task.sleep(for: .milliseconds(200 * index))
          let connection = try await name.connection(to: process)
          try await name.check(at: connection)
          return connection
        }
      }
      let target = ProxyTarget.metadata(scope: name.scope, service: service)
      var failures: [BlocktreeError] = []
      while let result = await group.nextResult() {
        do { return ExposedServer(connection: try result.get(), target: target) } catch {
          failures.append(try BlocktreeError(thrown: error))
        }
      }
      // Prefer the answer of a process that could judge the call.
      let answers = failures.filter { $0.reason != .peerUnreachable && $0.code != .unimplemented }
      throw answers.first ?? failures.first ?? name.noProcesses
    }
  }
}
