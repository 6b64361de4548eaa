// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import SwiftProtobuf
package import Trust

/// Makes the process's own services available through messages, for clients without generated gRPC code.
///
/// The payload is the request of a call, with its full type name, and the answer is the call's response. The call runs
/// with the identity of the message's sender.
package struct BuiltInMessageServices: Sendable {
  private typealias Method = @Sendable (MessagePayload, ServerContext) async throws -> MessagePayload

  /// By service, and by the type name of the request.
  private var methodsByRequestType: [Service: [String: Method]] = [:]

  package init() {}

  /// Adds a call with one request and one response.
  package mutating func add<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
    _ service: Service, _ call: @escaping @Sendable (Request, ServerContext) async throws -> Response
  ) {
    self.methodsByRequestType[service, default: [:]][Request.protoMessageName] = { payload, context in
      let request: Request
      do { request = try Request(serializedBytes: payload.data) } catch { throw MessageError.invalid(field: "data") }
      let response = try await call(request, context)
      let data: [UInt8] = try response.serializedBytes()
      guard data.count <= MessageLimits.payloadByteCountMax else {
        throw MessageError.refused("the answer is too large for a message")
      }
      return MessagePayload(typeName: Response.protoMessageName, data: data)
    }
  }

  func call(_ service: Service, _ payload: MessagePayload, _ context: ServerContext) async throws -> MessagePayload {
    guard let methods = self.methodsByRequestType[service] else { throw MessageError.noSuchService }
    guard let method = methods[payload.typeName] else {
      throw MessageError.refused("the service does not accept \(payload.typeName)")
    }
    return try await method(payload, context)
  }
}
