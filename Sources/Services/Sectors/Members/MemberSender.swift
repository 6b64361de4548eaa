// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf
internal import Transport

/// The open stream of a ``MemberLink``. Writes queued messages as fast as the connection accepts them, on the
/// connection's event loop and without a task.
final class MemberSender: StreamReceiver {
  private let link: MemberLink
  private let port: StreamPort
  /// The header of the first request; nil once it is written.
  private var header: Blocktree_V1_DeliverHeader?
  /// The rest of the messages that were last taken from the queue.
  private var requests: MemberRequestBuilder?

  init(_ link: MemberLink, _ port: StreamPort, _ header: Blocktree_V1_DeliverHeader) {
    self.link = link
    self.port = port
    self.header = header
  }

  func becameWritable() {
    if let header = self.header.take() {
      guard self.writeOrEndStream(.with { $0.header = header }) else { return }
      self.link.opened(WakeSignal(self.port) { [weak self] in self?.send() })
    }
    self.send()
  }

  /// Sends queued messages. Messages that the connection cannot accept now stay in the queue, which can drop outdated
  /// ones.
  func send() {
    while self.port.isWritable {
      if let (request, payload) = self.requests?.next() {
        guard self.writeOrEndStream(request, payload) else { return }
        continue
      }
      if let refused = self.requests?.encodingErrors, !refused.isEmpty { self.link.reportUnsendable(refused) }
      self.requests = nil
      guard let messages = self.link.next() else { return self.port.finishReceiver() }
      guard !messages.isEmpty else { return }
      self.requests = MemberRequestBuilder(messages)
    }
  }

  private func writeOrEndStream(_ request: Blocktree_V1_DeliverRequest, _ payload: PayloadParts = []) -> Bool {
    do {
      self.port.write(parts: try request.serializedParts(bulk: payload))
      return true
    } catch {
      self.port.finishReceiver(throwing: error)
      return false
    }
  }

  /// Ignores the answer: it only contains the number of messages received.
  func received(_ message: [UInt8]) {}

  func peerFinishedSending() { self.port.finishReceiver() }
}
