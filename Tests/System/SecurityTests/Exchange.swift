// SPDX-License-Identifier: Apache-2.0

import Foundation
import GRPCCore
import Transport

/// Passes messages on as encoded bytes, so that one function can make any call.
private struct BytesCoder: MessageSerializer, MessageDeserializer {
  func serialize<Bytes: GRPCContiguousBytes>(_ message: Data) -> Bytes { Bytes(message) }
  func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) -> Data { bytes.withUnsafeBytes { Data($0) } }
}

extension NodeConnection {
  /// Makes any call of the schema, and returns its answers.
  ///
  /// - Parameters:
  ///   - answerCount: cancels the call after this many answers, if it has not ended by itself.
  ///   - staysOpen: whether to keep the request stream open after the last request.
  func exchange(
    _ method: MethodDescriptor, _ requests: [Data], answerCount: Int = .max, staysOpen: Bool = false
  ) async throws -> [Data] {
    var options = CallOptions.defaults
    // A working call never needs that long.
    options.timeout = .seconds(60)
    let request = StreamingClientRequest<Data> { writer in
      for request in requests { try await writer.write(request) }
      if staysOpen { try await Task.sleep(for: .seconds(60)) }
    }
    return try await self.client.bidirectionalStreaming(
      request: request, descriptor: method, serializer: BytesCoder(), deserializer: BytesCoder(), options: options
    ) { response in
      var answers: [Data] = []
      for try await message in response.messages {
        answers.append(message)
        if answers.count == answerCount { break }
      }
      return answers
    }
  }
}
