// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import NIOCore
private import Support
internal import Transport

/// Messages received for a program that wait for a handler.
///
/// The inbox is reused for later streams. Messages without a reply were confirmed on arrival, so if the stream ends
/// before they are handled, they are handled after the next stream has begun.
final class MessageInbox: Sendable {
  private enum Phase {
    /// Messages are received and handled.
    case open
    /// The next stream has not begun. Messages are handled when it has.
    case waiting
    /// The stream has ended. Handlers end, too.
    case ended
    /// No stream follows. Handlers end when the inbox is empty.
    case draining
  }

  private struct State {
    let keepsOrder: Bool
    var phase = Phase.open
    var actor = ""
    var messages = CircularBuffer<FastMessage>()
    /// With `keepsOrder`, messages without a reply wait here instead, so that they do not delay calls.
    var orderedMessages: CircularBuffer<FastMessage> = []
    var isHandlingOrderedMessage: Bool = false
    /// Size of the messages received since the inbox was last empty, except those that ``sendByteCount`` limits.
    var byteCount = 0
    /// Size of the waiting messages without a reply.
    var sendByteCount = 0
    /// The port that reads no more because too many messages wait.
    var pausedPort: NIOLoopBound<StreamPort>?
    var waitingHandlers: [CheckedContinuation<Void, Never>] = []
    /// Whether a handler was woken, and has not looked for a message yet.
    var isWaking = false

    var canTakeOrderedMessage: Bool { !self.orderedMessages.isEmpty && !self.isHandlingOrderedMessage }
    var hasDeliverableMessage: Bool {
      (!self.messages.isEmpty || self.canTakeOrderedMessage) && (self.phase == .open || self.phase == .draining)
    }
    var isOver: Bool { self.phase == .ended || self.phase == .draining && !self.hasDeliverableMessage }

    /// The handler to wake, if a message can be taken. Any handler may be busy for long, so while messages wait, one
    /// woken handler is always about to look. It wakes the next one. This avoids waking a handler for each message.
    mutating func wake() -> CheckedContinuation<Void, Never>? {
      guard self.hasDeliverableMessage, !self.isWaking, let taker = self.waitingHandlers.popLast() else { return nil }
      self.isWaking = true
      return taker
    }

    mutating func append(_ message: FastMessage) {
      if self.keepsOrder, message.call == 0 {
        self.orderedMessages.append(message)
      } else {
        self.messages.append(message)
      }
      if message.call == 0 { self.sendByteCount += MessageInbox.byteCount(of: message) }
    }

    mutating func take() -> FastMessage? {
      let isOrdered = self.canTakeOrderedMessage
      guard self.hasDeliverableMessage,
        let message = isOrdered ? self.orderedMessages.popFirst() : self.messages.popFirst()
      else { return nil }
      if isOrdered { self.isHandlingOrderedMessage = true }
      if message.call == 0 { self.sendByteCount -= MessageInbox.byteCount(of: message) }
      return message
    }
  }

  /// Stop reading from the stream when this many bytes have arrived since the inbox was last empty.
  private static let pauseThreshold = 4 << 20
  /// Refuse messages without a reply when this many bytes of them wait.
  private static let oneWayByteCountMax = 16 << 20

  private static func byteCount(of message: FastMessage) -> Int { message.payload.data.count + 256 }

  private let state: Mutex<State>

  /// - Parameter keepsOrder: whether a message without a reply waits until the previous one is finished.
  init(keepsOrder: Bool = false) { self.state = Mutex(State(keepsOrder: keepsOrder)) }

  /// The address of the program that receives the messages. Set before the first message arrives.
  var actor: String { self.state.withLock { $0.actor } }

  /// The number of handlers that wait for a message.
  var waitingHandlerCount: Int { self.state.withLock { $0.waitingHandlers.count } }

  /// Prepares for the next stream. Drops calls of the former stream, because their callers have received an error.
  func prepareForNextStream() {
    self.state.withLock { state in
      let rest = Array(state.messages) + state.orderedMessages
      state.orderedMessages = []
      (state.messages, state.byteCount, state.sendByteCount, state.pausedPort) = ([], 0, 0, nil)
      for message in rest where message.call == 0 { state.append(message) }
      (state.phase, state.isWaking) = (.waiting, false)
    }
  }

  /// Notes that the stream has begun.
  func begin(as actor: String) {
    let taker = self.state.withLock { state in
      state.actor = actor
      if state.phase == .waiting { state.phase = .open }
      return state.wake()
    }
    taker?.resume()
  }

  /// Adds messages from the port, on its event loop. While too many messages wait, the port reads no more.
  ///
  /// - Returns: false if the stream has already ended for the handlers. The messages are then dropped.
  @discardableResult
  func put(_ messages: [FastMessage], byteCount: Int, from port: StreamPort) -> Bool {
    let (isTaken, taker, isFull) = self.state.withLock { state -> (Bool, CheckedContinuation<Void, Never>?, Bool) in
      guard state.phase == .open else { return (false, nil, false) }
      for message in messages { state.append(message) }
      state.byteCount += byteCount
      let isFull = state.byteCount >= Self.pauseThreshold
      if isFull { state.pausedPort = NIOLoopBound(port, eventLoop: port.eventLoop) }
      return (true, state.wake(), isFull)
    }
    if isFull { port.pause() }
    taker?.resume()
    return isTaken
  }

  /// Adds messages from a stream that confirms messages without a reply. While too many of these wait, refuses further
  /// ones, because their senders would otherwise wait.
  ///
  /// - Parameter isRefusing: whether to refuse messages without a reply in any case.
  /// - Returns: how many messages without a reply were received, and how many were refused.
  func putOrRefuse(
    _ messages: [FastMessage], from port: StreamPort, isRefusing: Bool
  ) -> (received: Int, refused: Int) {
    let isFull = isRefusing || self.state.withLock { $0.sendByteCount >= Self.oneWayByteCountMax }
    let calls = messages.allSatisfy { $0.call == 0 } ? [] : messages.filter { $0.call != 0 }
    let callByteCount = calls.reduce(0) { $0 + Self.byteCount(of: $1) }
    guard self.put(isFull ? calls : messages, byteCount: callByteCount, from: port) else { return (0, 0) }
    let sendCount = messages.count - calls.count
    return isFull ? (0, sendCount) : (sendCount, 0)
  }

  /// Returns a message that was taken but not handled. The next handler gets it first.
  func putBack(_ message: FastMessage) {
    self.state.withLock { state in
      if state.keepsOrder, message.call == 0 {
        state.orderedMessages.prepend(message)
        state.isHandlingOrderedMessage = false
      } else {
        state.messages.prepend(message)
      }
      if message.call == 0 { state.sendByteCount += Self.byteCount(of: message) }
    }
  }

  /// Notes that a message without a reply was handled. Wakes no handler: the caller, or its successor, asks for the
  /// next message.
  func finishSentMessage() { self.state.withLock { $0.isHandlingOrderedMessage = false } }

  /// Waits for the next message; nil after the stream has ended.
  func next() async -> FastMessage? {
    var wasWoken = false
    while true {
      let (message, taker, held, isOver) = self.state.withLock { state in
        if wasWoken { state.isWaking = false }
        let message = state.take()
        // Ordered messages keep the port paused only far beyond their limit.
        guard state.messages.isEmpty, state.sendByteCount < 2 * Self.oneWayByteCountMax else {
          return (message, state.wake(), NIOLoopBound<StreamPort>?.none, state.isOver)
        }
        state.byteCount = 0
        return (message, nil, state.pausedPort.take(), state.isOver)
      }
      taker?.resume()
      if let held { held.eventLoop.execute { held.value.resume() } }
      if let message { return message }
      if isOver { return nil }
      await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
        let waits = self.state.withLock { state in
          guard !state.hasDeliverableMessage, !state.isOver else { return false }
          state.waitingHandlers.append(continuation)
          return true
        }
        if !waits { continuation.resume() }
      }
      wasWoken = true
    }
  }

  /// Stops the handlers because the stream has ended. Waiting messages are kept.
  func end() { self.change(to: .ended) }

  /// Notes that no other stream follows. Waiting messages can still be taken.
  func finish() {
    self.prepareForNextStream()
    self.change(to: .draining)
  }

  private func change(to phase: Phase) {
    let takers = self.state.withLock { state in
      state.phase = phase
      defer { state.waitingHandlers = [] }
      return state.waitingHandlers
    }
    for taker in takers { taker.resume() }
  }
}
