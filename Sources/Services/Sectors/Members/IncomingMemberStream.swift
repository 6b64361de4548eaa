// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Raft
internal import Transport
internal import Trust

internal import struct Synchronization.Atomic

/// Receives a stream from another member, and passes its messages on. Runs on the event loop of the stream's
/// connection.
final class IncomingMemberStream: StreamReceiver {
  /// The number of messages that were received from the other member and passed on.
  final class DeliveredMessageCount: Sendable {
    let value = Atomic<UInt64>(0)
  }

  /// The sender, as named in the first request.
  private struct SendingMember {
    let member: MemberID
    let run: UInt64
  }

  private let handler: MemberServiceHandler
  private let caller: VerifiedCredential
  private let count: DeliveredMessageCount
  private let port: StreamPort
  private var assembler: MemberMessageAssembler
  private var sendingMember: SendingMember?
  private var admissionRevision: UInt64?
  private var isOver = false

  init(
    _ handler: MemberServiceHandler, _ caller: VerifiedCredential, _ count: DeliveredMessageCount, _ port: StreamPort
  ) {
    self.handler = handler
    self.caller = caller
    self.count = count
    self.port = port
    self.assembler = handler.makeAssembler()
  }

  func received(_ message: [UInt8]) {
    guard !self.isOver else { return }
    guard let request = try? Blocktree_V1_DeliverRequest(sharing: message) else {
      return self.finish(MemberError.invalid(field: "message"))
    }
    do throws(MemberError) { try self.handle(request) } catch { self.finish(error) }
  }

  private func handle(_ request: Blocktree_V1_DeliverRequest) throws(MemberError) {
    guard request.hasHeader == (self.sendingMember == nil) else { throw .invalid(field: "header") }
    let streamSender: SendingMember
    if let known = self.sendingMember {
      streamSender = known
    } else {
      streamSender = SendingMember(
        member: try self.handler.verifiedSender(request.header, self.caller), run: request.header.run)
      self.sendingMember = streamSender
    }
    // Check the caller again: the stream may outlive the credential.
    try self.handler.requireAdmission(
      self.caller, admission: &self.admissionRevision, run: streamSender.run, of: streamSender.member)
    // Check this second, so that an outdated copy of a running member is still found to be a duplicate.
    if request.hasHeader { try self.handler.requireAcknowledgedEntries(request.header, of: streamSender.member) }
    defer { self.count.value.store(self.assembler.deliveredMessageCount, ordering: .relaxed) }
    try self.assembler.receive(request) { message, payloads in
      self.handler.callbacks.received(message, payloads, streamSender.member)
    }
    if self.assembler.hasIncompleteMessage { self.handler.callbacks.receivedPart(streamSender.member) }
  }

  func peerFinishedSending() { self.finish(nil) }

  func becameWritable() {}

  /// Ends the stream. Otherwise it would delay the server's shutdown.
  func serverBeganShutdown() { self.finish(MemberError.notServing) }

  private func finish(_ error: (any Error)?) {
    self.isOver = true
    self.port.finishReceiver(throwing: error)
  }
}
