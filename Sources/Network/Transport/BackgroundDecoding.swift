// SPDX-License-Identifier: Apache-2.0

private import Dispatch
internal import NIOCore

/// Decompresses or decodes a message on another thread, because that could block the event loop for milliseconds.
///
/// All such work of a process shares one thread, so expensive messages delay only each other. The creator must keep the
/// object: work that has not begun is dropped with it, and so is the message.
final class BackgroundDecoding: Sendable {
  private static let queue = DispatchQueue(label: "decoding")

  private let work: @Sendable () -> Void

  /// Must be called on the event loop, on which `handleResult` is called, too.
  init<Value: Sendable>(
    on eventLoop: any EventLoop, _ decode: @escaping @Sendable () -> Value,
    then handleResult: @escaping (Value) -> Void
  ) {
    let handler = NIOLoopBound(handleResult, eventLoop: eventLoop)
    self.work = {
      let value = decode()
      eventLoop.execute { handler.value(value) }
    }
    Self.queue.async { [weak self] in self?.work() }
  }
}
