// SPDX-License-Identifier: Apache-2.0

internal import Actors
internal import BlocktreeSchema
internal import Foundation
internal import Support
internal import SwiftProtobuf
internal import Trust

/// The message of a single call, with everything that this process or another member needs to deliver it.
struct AddressedMessage: Sendable {
  let destination: MessageDestination
  let sender: MessageSenderIdentity
  let payload: MessagePayload
  /// Nil only for a message that needs no answer.
  let timeout: Duration?
  let isCall: Bool

  /// - Parameter deadline: the gRPC deadline, for a call without `timeoutMs`.
  init(
    to destination: MessageDestination, from sender: MessageSenderIdentity, _ payload: MessagePayload,
    timeoutMs: UInt32, isCall: Bool, deadline: ContinuousClock.Instant? = nil
  ) throws(MessageError) {
    self.destination = destination
    self.sender = sender
    self.payload = payload
    let requested: Duration? = try Duration(timeout: timeoutMs)
    if requested == nil, isCall {
      self.timeout = MessageTimeouts.ofPlainCall(timeLeft: deadline.map { ContinuousClock.now.duration(to: $0) })
    } else {
      self.timeout = requested
    }
    self.isCall = isCall
  }

  /// Trusts the sender that the request states.
  init(_ request: Blocktree_V1_ForwardRequest) throws(MessageError) {
    guard let path = try? TreePath(parsing: request.sender), !path.isRoot else { throw .invalid(field: "sender") }
    let message = request.message
    let origin = try message.hasOrigin ? MessageOrigin(FastOrigin(message.origin)) : nil
    try self.init(
      to: MessageDestination(scope: message.scope, service: message.service, actor: message.actor),
      from: MessageSenderIdentity(path, origin, mayUseReserve: request.mayUseReserve),
      MessagePayload(FastPayload(message.payload)), timeoutMs: message.timeoutMs, isCall: request.isCall)
  }

  func forwardRequest(timeLeft: Duration?) -> Blocktree_V1_ForwardRequest {
    var message = Blocktree_V1_CallRequest()
    switch self.destination {
    case .service(_, let scope): message.scope = scope.description
    case .actor(let address): message.actor = address.description
    case .host(let address, _, let scope): (message.scope, message.actor) = (scope.description, address.description)
    }
    message.service = self.destination.service?.name ?? ""
    message.payload = self.payload.message
    message.timeoutMs = timeLeft.map { UInt32(clamping: max(1, $0.wholeMilliseconds)) } ?? 0
    if let origin = self.sender.origin {
      message.origin.actor = origin.actor
      message.origin.traceParent = origin.traceParent
    }
    return .with {
      $0.sender = self.sender.pathText
      $0.mayUseReserve = self.sender.mayUseReserve
      $0.message = message
      $0.isCall = self.isCall
    }
  }

  /// Delivers the message to a program at this process, and returns its reply; an empty one if none is needed.
  func deliver(at hub: MessageHub) async throws -> MessagePayload {
    if self.isCall, let timeout {
      return try await hub.call(self.destination, from: self.sender, self.payload, within: timeout)
    }
    try await hub.sendAndAwaitReceipt(self.destination, from: self.sender, self.payload, lifetime: self.timeout)
    return MessagePayload(data: [])
  }
}

extension MessagePayload {
  var message: Blocktree_V1_Payload {
    .with {
      $0.typeName = self.typeName
      $0.data = Data(self.data)
    }
  }
}
