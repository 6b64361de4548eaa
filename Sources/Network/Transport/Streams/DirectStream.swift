// SPDX-License-Identifier: Apache-2.0

internal import GRPCCore
internal import NIOCore

/// A call whose messages are handled on the event loop; see ``StreamPort``. Its handler runs a receiver instead of
/// reading and writing messages itself, and then returns like any other handler.
package struct DirectStream: Sendable {
  private let port: NIOLoopBound<StreamPort>
  private let eventLoop: any EventLoop

  /// Must be called on the event loop.
  init(_ port: StreamPort) {
    self.port = NIOLoopBound(port, eventLoop: port.eventLoop)
    self.eventLoop = port.eventLoop
  }

  var executor: EventLoopExecutor { EventLoopExecutor(self.eventLoop) }

  /// Passes all further messages to a receiver, until the receiver finishes.
  ///
  /// - Parameter make: creates the receiver. Called on the event loop.
  /// - Throws: the error with which the receiver finishes; `ConnectionError.closed`; `CancellationError`.
  package func run(_ make: @escaping @Sendable (StreamPort) -> any StreamReceiver) async throws {
    try await withRPCCancellationHandler {
      try await self.waitUntilFinished { $0.setReceiver(make($0)) }
    } onCancelRPC: {
      self.onEventLoop { $0.reportServerStopping() }
    }
  }

  /// Waits for one message; nil at the end of the stream.
  package func next() async throws -> [UInt8]? {
    let message = Promise<[UInt8]?>()
    try await self.run { SingleMessageReceiver(message, $0) }
    return try await message.value
  }

  /// Waits for the receiver to finish.
  func waitUntilFinished(_ begin: @escaping @Sendable (StreamPort) -> Void = { _ in }) async throws {
    try await withTaskCancellationHandler {
      try await withCheckedThrowingContinuation { continuation in
        self.onEventLoop { port in
          begin(port)
          port.resumeWhenFinished(continuation)
        }
      }
    } onCancel: {
      self.onEventLoop { $0.finishReceiver(throwing: CancellationError()) }
    }
  }

  private func onEventLoop(_ body: @escaping @Sendable (StreamPort) -> Void) {
    if self.eventLoop.inEventLoop { body(self.port.value) } else { self.eventLoop.execute { body(self.port.value) } }
  }
}

/// Takes one message, and leaves the rest.
private final class SingleMessageReceiver: StreamReceiver {
  private let message: Promise<[UInt8]?>
  private let port: StreamPort

  init(_ message: Promise<[UInt8]?>, _ port: StreamPort) {
    self.message = message
    self.port = port
  }

  func received(_ message: [UInt8]) {
    self.port.pause()
    self.message.settle(.success(message))
    self.port.finishReceiver()
  }

  func peerFinishedSending() {
    self.message.settle(.success(nil))
    self.port.finishReceiver()
  }

  func becameWritable() {}

  func serverBeganShutdown() { self.port.finishReceiver(throwing: ServerStopping()) }
}
