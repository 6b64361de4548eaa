// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import GRPCCore
internal import SwiftProtobuf
package import Transport
package import Trust

/// Makes the process's own services available through messages, for clients without generated gRPC code.
///
/// The payload is the request of a call, with its full type name, and the answer is the call's response. The call runs
/// with the identity of the message's sender.
package struct BuiltInMessageServices: Sendable {
  /// By service, and by the type name of the request.
  private let callsByRequestType: [Service: [String: UnaryCall]]
  private let admit: @Sendable (ServerContext) async throws -> Void

  /// Offers no service.
  package init() { self.init([:]) { _ in } }

  /// - Parameter admit: the check that the server makes before each direct call.
  package init(_ tables: [Service: any CallTable], admit: @escaping @Sendable (ServerContext) async throws -> Void) {
    self.callsByRequestType = tables.mapValues { table in
      Dictionary(table.unaryCalls.map { ($0.requestType.protoMessageName, $0) }) { first, _ in first }
    }
    self.admit = admit
  }

  func call(_ service: Service, _ payload: MessagePayload, _ context: ServerContext) async throws -> MessagePayload {
    guard let calls = self.callsByRequestType[service] else { throw MessageError.noSuchService }
    guard let call = calls[payload.typeName] else {
      throw MessageError.refused("the service does not accept \(payload.typeName)")
    }
    let answer: [UInt8]
    do {
      answer = try await call.answerNested(
        payload.data, within: context, admit: self.admit, countFields: MessageFieldCounter.countFields(_:to:limit:),
        makeRequestCheck: { StrictCall.check(for: $0) })
    } catch is UnaryCall.MalformedRequest {
      throw MessageError.invalid(field: "data")
    }
    guard answer.count <= MessageLimits.payloadByteCountMax else {
      throw MessageError.refused("the answer is too large for a message")
    }
    return MessagePayload(typeName: call.answerType.protoMessageName, data: answer)
  }
}
