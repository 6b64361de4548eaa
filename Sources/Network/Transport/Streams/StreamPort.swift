// SPDX-License-Identifier: Apache-2.0

public import NIOCore

/// Handles the messages of a ``StreamPort``. All functions are called on the event loop of the stream, and must not
/// block.
package protocol StreamReceiver: AnyObject {
  /// Handles the next message, still serialised.
  func received(_ message: [UInt8])
  /// The other side has ended its messages.
  func peerFinishedSending()
  /// The port accepts messages, for the first time or again.
  func becameWritable()
  /// The server is shutting down: begin nothing new.
  func serverBeganShutdown()
  /// The process has accepted the call. Called only on clients.
  func callAccepted()
}

extension StreamReceiver {
  package func serverBeganShutdown() {}
  package func callAccepted() {}
}

/// The stream below a ``StreamPort``. Must be used on its event loop.
package protocol StreamPipe {
  /// Whether a message may be written.
  var isWritable: Bool { get }
  /// Whether all messages have arrived. ``popMessage()`` may still return some of them.
  var hasReceivedAll: Bool { get }
  func popMessage() -> [UInt8]?
  /// Whether a received message has so few fields that it may be decoded on the event loop.
  func isQuickToDecode(_ message: [UInt8]) -> Bool
  func send(_ message: [UInt8])
  /// Sends one message, which consists of these parts.
  func send(parts: [ArraySlice<UInt8>])
  /// Sends the written bytes at once if there are this many, even if more may follow in this turn of the event loop.
  func flush(ifAtLeast byteCount: Int)
}

extension HTTP2Stream: StreamPipe {
  var isWritable: Bool { self.hasSentHead && self.canSend && !self.isOutputFull }

  func isQuickToDecode(_ message: [UInt8]) -> Bool {
    self.connection.hasAtMost(fields: TransportLimits.maxEventLoopFieldCount, message, to: self.head.path)
  }

  func flush(ifAtLeast byteCount: Int) { self.connection.flush(ifAtLeast: byteCount) }
}

/// One side of a stream whose messages pass directly between the connection and a ``StreamReceiver``.
///
/// A message of an ordinary call wakes a task, which costs more than handling most small messages. Here, the receiver
/// handles the message on the event loop, in the turn in which it was read. The runtime still handles the rest of the
/// call: metadata, deadline and status.
///
/// Belongs to the event loop of the stream.
@usableFromInline
package final class StreamPort {
  @usableFromInline package let eventLoop: any EventLoop
  private let pipe: any StreamPipe

  private var receiver: (any StreamReceiver)?
  private var hasReportedInputEnd = false
  private var isPaused = false
  /// Whether messages wait until the client's interceptors have accepted the answer.
  private var awaitsAcceptance = false
  private var isDelivering = false
  private var isServerStopping = false
  private var isClosed = false
  private var finishWaiter: CheckedContinuation<Void, any Error>?
  private var pendingOutcome: Result<Void, any Error>?
  /// Called after messages were delivered to the receiver.
  var onDelivery: (() -> Void)?
  /// Nil if the operations in the messages never wait for the event loop.
  var turn: CallTurn?

  package init(_ pipe: any StreamPipe, on eventLoop: any EventLoop) {
    self.eventLoop = eventLoop
    self.pipe = pipe
  }

  // MARK: For receivers

  /// Whether messages may be written. False before the call has begun, and while the other side does not keep up.
  @usableFromInline package var isWritable: Bool { !self.isClosed && self.pipe.isWritable }

  func isQuickToDecode(_ message: [UInt8]) -> Bool { self.pipe.isQuickToDecode(message) }

  /// Writes a serialised message. Call it only while the port is writable. Ignored after the stream has ended.
  package func write(_ message: [UInt8]) { if !self.isClosed { self.pipe.send(message) } }

  /// Writes one message, which consists of these parts, without copying the large ones.
  package func write(parts: [ArraySlice<UInt8>]) { if !self.isClosed { self.pipe.send(parts: parts) } }

  /// Sends the written bytes at once if there are this many, so that the other side can start while more are being
  /// produced. Otherwise they are sent at the end of the turn of the event loop.
  @usableFromInline package func flush(ifAtLeast byteCount: Int) { self.pipe.flush(ifAtLeast: byteCount) }

  /// Delivers no further messages until ``resume()``. Received messages wait, and soon flow control stops the other
  /// side.
  package func pause() { self.isPaused = true }

  package func resume() {
    guard self.isPaused else { return }
    self.isPaused = false
    self.deliver()
  }

  /// Ends the receiver's work. The task that waits for it continues: it ends this side of the stream, or sets the next
  /// receiver.
  @usableFromInline package func finishReceiver(throwing failure: (any Error)? = nil) {
    let outcome: Result<Void, any Error> = failure.map { .failure($0) } ?? .success(())
    if let user = self.finishWaiter.take() {
      user.resume(with: outcome)
    } else {
      self.pendingOutcome = self.pendingOutcome ?? outcome
    }
  }

  // MARK: For the side that makes or serves the call

  /// Does nothing if the port is closed: port and receiver would keep each other in memory.
  ///
  /// - Parameter receiver: created after a pause by the former receiver has ended, so that it may pause the port at
  ///   once.
  func setReceiver(_ receiver: @autoclosure () -> any StreamReceiver) {
    guard !self.isClosed else { return }
    self.isPaused = false
    let receiver = receiver()
    self.receiver = receiver
    if self.isWritable { receiver.becameWritable() }
    if self.isServerStopping { receiver.serverBeganShutdown() }
    self.deliver()
  }

  /// Keeps messages from the receiver until ``interceptorsAcceptedAnswer()``.
  func holdMessagesUntilAccepted() { self.awaitsAcceptance = true }

  func interceptorsAcceptedAnswer() {
    guard self.awaitsAcceptance else { return }
    self.awaitsAcceptance = false
    self.receiver?.callAccepted()
    self.deliver()
  }

  /// Waits for ``finishReceiver(throwing:)``. One task at a time.
  func resumeWhenFinished(_ continuation: CheckedContinuation<Void, any Error>) {
    if let outcome = self.pendingOutcome.take() {
      continuation.resume(with: outcome)
    } else if self.isClosed {
      continuation.resume(throwing: ConnectionError.closed)
    } else {
      self.finishWaiter = continuation
    }
  }

  func reportServerStopping() {
    self.isServerStopping = true
    self.receiver?.serverBeganShutdown()
  }

  // MARK: For the owner of the stream

  func writabilityChanged() { if self.isWritable { self.receiver?.becameWritable() } }

  func closed() {
    guard !self.isClosed else { return }
    self.isClosed = true
    self.finishReceiver(throwing: ConnectionError.closed)
    self.receiver = nil
  }

  /// Delivers the received messages.
  func deliver() {
    // A receiver that pauses and resumes the port calls this function again. The outer call then continues.
    guard !self.isDelivering, !self.awaitsAcceptance else { return }
    self.isDelivering = true
    defer {
      self.isDelivering = false
      self.onDelivery?()
    }
    while !self.isPaused, let receiver = self.receiver {
      guard let message = self.pipe.popMessage() else {
        if self.pipe.hasReceivedAll, !self.hasReportedInputEnd {
          self.hasReportedInputEnd = true
          receiver.peerFinishedSending()
        }
        return
      }
      receiver.received(message)
    }
  }
}
