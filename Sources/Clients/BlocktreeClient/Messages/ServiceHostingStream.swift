// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import NIOCore
internal import SwiftProtobuf
internal import Transport

/// The stream between a program that hosts services and its process, on the program's side. It receives messages, and
/// sends replies and confirmations.
final class ServiceHostingStream: StreamReceiver {
  /// The first message of the stream; nil once it was sent.
  private var unsentRegistration: Blocktree_V1_AttachRequest?
  private let inbox: MessageInbox
  private let replies: Outbox<FastCallReply>
  private let attached: @Sendable (String) -> Void
  private let port: StreamPort
  private var sendsConfirmations = false
  /// Counts of messages without a reply that are not yet confirmed. The refused ones came last.
  private var unconfirmed = (received: 0, refused: 0)

  /// - Parameters:
  ///   - inbox: receives the messages.
  ///   - replies: sent in the order in which they are added.
  ///   - attached: called with the program's address.
  init(
    _ registration: Blocktree_V1_AttachRequest, _ inbox: MessageInbox,
    _ replies: Outbox<FastCallReply>, attached: @escaping @Sendable (String) -> Void, _ port: StreamPort
  ) {
    self.unsentRegistration = registration
    self.inbox = inbox
    self.replies = replies
    self.attached = attached
    self.port = port
  }

  func becameWritable() {
    guard let registration = self.unsentRegistration.take() else {
      self.confirmReceivedMessages()
      return self.replies.becameWritable()
    }
    do { self.port.write(try registration.serializedBytes()) } catch { self.port.finishReceiver(throwing: error) }
    self.replies.connect(to: self.port) { self.write($0) }
  }

  func received(_ message: [UInt8]) {
    do {
      switch try FastHostingResponse(serializedBytes: message) {
      case .registered(let registered):
        self.sendsConfirmations = registered.takesConfirmations
        self.inbox.begin(as: registered.actor)
        self.attached(registered.actor)
      case .messages(let batch): self.enqueue(batch, byteCount: message.count)
      case .unknown: throw BlocktreeError.malformedAnswer("response")
      }
    } catch {
      self.port.finishReceiver(throwing: error)
    }
  }

  func peerFinishedSending() { self.port.finishReceiver() }

  // MARK: Confirmations

  private func enqueue(_ batch: [FastMessage], byteCount: Int) {
    guard self.sendsConfirmations else {
      self.inbox.put(batch, byteCount: byteCount, from: self.port)
      return
    }
    if self.unconfirmed == (0, 0), batch.contains(where: { $0.call == 0 }) {
      // Send one confirmation for everything read in this turn of the event loop, before any of it is handled there.
      self.port.eventLoop.assumeIsolated().execute { self.confirmReceivedMessages() }
    }
    let (received, refused) = self.inbox.putOrRefuse(
      batch, from: self.port, isRefusing: self.unconfirmed.refused > 0)
    self.unconfirmed.received += received
    self.unconfirmed.refused += refused
  }

  /// Sends confirmations now, or as soon as the port is writable.
  private func confirmReceivedMessages() {
    if self.unconfirmed != (0, 0), self.port.isWritable { self.write([]) }
  }

  private func write(_ replies: [FastCallReply]) {
    let replies = FastReplies(
      replies, received: UInt32(clamping: self.unconfirmed.received),
      refused: UInt32(clamping: self.unconfirmed.refused))
    self.unconfirmed = (0, 0)
    self.port.write(replies.serializedAttachRequest())
  }
}
