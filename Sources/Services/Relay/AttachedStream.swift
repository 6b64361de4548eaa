// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf
internal import Transport

/// The stream of an attached program after its registration. Sends messages, and receives replies and confirmations.
final class AttachedStream: StreamReceiver {
  private let attachment: ProgramAttachment
  /// Nil after it was sent.
  private var unsentRegistration: Blocktree_V1_Registered?
  private let outbox: Outbox<SerializedMessage>
  private let acceptsBatches: Bool
  private let port: StreamPort

  /// - Parameters:
  ///   - registered: sent before any message, even if messages are waiting already.
  ///   - outbox: messages for the program. The owner must close it when the stream has ended.
  ///   - inBatches: whether the program accepts several messages in one response.
  init(
    _ attachment: ProgramAttachment, _ registered: Blocktree_V1_Registered, _ outbox: Outbox<SerializedMessage>,
    inBatches: Bool, _ port: StreamPort
  ) {
    self.attachment = attachment
    self.unsentRegistration = registered
    self.outbox = outbox
    self.acceptsBatches = inBatches
    self.port = port
  }

  static func parseRequest(_ message: [UInt8]) throws(MessageError) -> FastHostingRequest {
    do { return try FastHostingRequest(serializedBytes: message) } catch { throw .invalid(field: "message") }
  }

  func becameWritable() {
    guard let registered = self.unsentRegistration.take() else { return self.outbox.becameWritable() }
    let (port, inBatches) = (self.port, self.acceptsBatches)
    do { port.write(try Blocktree_V1_AttachResponse.with { $0.registered = registered }.serializedBytes()) } catch {
      port.finishReceiver(throwing: error)
    }
    self.outbox.connect(to: port) { messages in
      if inBatches {
        port.write(FastHostingResponse.serializedBytes(messages: messages.map { $0.bytes }))
      } else {
        for message in messages { port.write(FastHostingResponse.serializedBytes(message: message.bytes)) }
      }
    }
  }

  func received(_ message: [UInt8]) {
    do throws(MessageError) { try self.handle(Self.parseRequest(message)) } catch {
      self.port.finishReceiver(throwing: error)
    }
  }

  func peerFinishedSending() { self.port.finishReceiver() }

  /// Does nothing: the hub decides when the program must detach.
  func serverBeganShutdown() {}

  private func handle(_ request: FastHostingRequest) throws(MessageError) {
    guard case .replies(let replies) = request else { throw .invalid(field: "request") }
    guard replies.replies.count <= MessageLimits.repliesPerBatchMax else {
      throw .tooLarge(field: "replies", limit: MessageLimits.repliesPerBatchMax, found: replies.replies.count)
    }
    for reply in replies.replies { try self.handle(reply) }
    if replies.receivedSendCount > 0 || replies.refusedSendCount > 0 {
      try self.attachment.confirm(received: Int(replies.receivedSendCount), refused: Int(replies.refusedSendCount))
    }
  }

  private func handle(_ reply: FastCallReply) throws(MessageError) {
    switch reply.answer {
    case .payload(let payload): self.attachment.reply(.payload(try MessagePayload(payload)), to: reply.call)
    case .refusal(let why):
      guard why.utf8.count <= MessageLimits.refusalByteCountMax else {
        throw .tooLarge(field: "refusal", limit: MessageLimits.refusalByteCountMax, found: why.utf8.count)
      }
      self.attachment.reply(.refusal(why), to: reply.call)
    case nil: throw .invalid(field: "reply")
    }
  }
}
