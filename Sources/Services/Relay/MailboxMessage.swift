// SPDX-License-Identifier: Apache-2.0

internal import Actors
package import Trust

/// The content of a message: bytes and their type name.
package struct MessagePayload: Hashable, Sendable {
  package let typeName: String
  package let data: [UInt8]

  package init(typeName: String = "", data: [UInt8]) {
    self.typeName = typeName
    self.data = data
  }
}

/// The sender of a message. A class, because most messages of a stream share it.
package final class MessageSenderIdentity: Sendable {
  /// The path in the certificate that the connection has verified.
  package let path: TreePath
  /// Further details from the sender. Not verified.
  package let origin: MessageOrigin?
  /// Whether the sender may use the capacity reserved for operators of the domain.
  package let mayUseReserve: Bool
  /// The path as text.
  let pathText: String

  package init(_ path: TreePath, _ origin: MessageOrigin? = nil, mayUseReserve: Bool = false) {
    self.path = path
    self.origin = origin
    self.mayUseReserve = mayUseReserve
    self.pathText = path.description
  }

  private init(_ sender: MessageSenderIdentity, _ origin: MessageOrigin) {
    self.path = sender.path
    self.origin = origin
    self.mayUseReserve = sender.mayUseReserve
    self.pathText = sender.pathText
  }

  /// The same sender, with the origin of another message.
  func at(_ origin: MessageOrigin) -> MessageSenderIdentity { MessageSenderIdentity(self, origin) }
}

/// The origin of a message, as its sender states it.
package struct MessageOrigin: Hashable, Sendable {
  /// The address of an actor, as text; empty for none.
  package let actor: String
  /// The `traceparent` of W3C Trace Context; empty for none.
  package let traceParent: String
}

/// A message to a program.
package struct IncomingMessage: Sendable {
  /// Nil if the message was sent to the program's own address.
  package let service: Service?
  package let sender: MessageSenderIdentity
  package let payload: MessagePayload
  /// The time after which the message must not be delivered; nil for none.
  package let deliveryDeadline: ContinuousClock.Instant?
  /// The memory that the message uses from its sender's share, possibly together with others that were sent at the same
  /// time. Returned when the last reference is gone, so keep it for as long as the message's bytes.
  let memory: SharedLimit.Reservation?

  package init(
    service: Service?, sender: MessageSenderIdentity, payload: MessagePayload, deadline: ContinuousClock.Instant?,
    memory: SharedLimit.Reservation? = nil
  ) {
    self.service = service
    self.sender = sender
    self.payload = payload
    self.deliveryDeadline = deadline
    self.memory = memory
  }

  var isExpired: Bool { self.deliveryDeadline.map { $0 <= .now } ?? false }
}

/// A program's answer to a call.
package enum ProgramReply: Hashable, Sendable {
  case payload(MessagePayload)
  /// The program refused the call, for this reason.
  case refusal(String)
}

/// A message to the actor of an attached program, with its reserved room in the mailbox. The room is free again when
/// the message was handled or dropped.
enum MailboxMessage: Sendable {
  /// Needs no answer, and the sender does not wait.
  case tell(IncomingMessage, SharedLimit.Reservation)
  /// Needs no answer, but the sender waits until the program has received it. Then the reply is nil.
  case confirmedTell(Ask<IncomingMessage, MessageError?>, SharedLimit.Reservation)
  case call(Ask<IncomingMessage, ProgramReply>, SharedLimit.Reservation)
}
