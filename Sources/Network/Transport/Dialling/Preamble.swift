// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// The first bytes of a special connection. The dialling side sends them before any TLS.
///
/// An ordinary connection begins with TLS, whose first byte is 22. A preamble begins with `blktree`, a version, a kind,
/// and 32 bytes for a token. All that follows is TLS between the two ends. A preamble selects the purpose of a
/// connection, and proves nothing.
package enum Preamble: Hashable, Sendable {
  /// Reverse connection: the dialling side serves calls, and the accepting side keeps the connection to make them
  /// later.
  case keptForCalls
  /// The dialling side serves calls, as the other side has requested with this token.
  case reversed(LinkToken)
  /// One end of a tunnel: the accepting side forwards all bytes to the other end.
  case tunnel(LinkToken)

  package static let byteCount = 41
  static let firstByte: UInt8 = 0x62
  private static let magic: [UInt8] = Array("blktree".utf8) + [1]

  private var kind: UInt8 {
    switch self {
    case .keptForCalls: 1
    case .reversed: 2
    case .tunnel: 3
    }
  }

  package var bytes: [UInt8] {
    let token: [UInt8] =
      switch self {
      case .keptForCalls: [UInt8](repeating: 0, count: LinkToken.byteCount)
      case .reversed(let token), .tunnel(let token): token.bytes
      }
    return Self.magic + [self.kind] + token
  }

  /// Returns nil when the bytes are not a valid preamble.
  package init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount, bytes.starts(with: Self.magic),
      let token = LinkToken(bytes: Array(bytes.suffix(LinkToken.byteCount)))
    else { return nil }
    switch bytes[Self.magic.count] {
    case 1 where token.bytes.allSatisfy { $0 == 0 }: self = .keptForCalls
    case 2: self = .reversed(token)
    case 3: self = .tunnel(token)
    default: return nil
    }
  }

  /// Whether the bytes can be the beginning of a preamble.
  static func isPossiblePrefix(_ bytes: some Collection<UInt8>) -> Bool {
    zip(bytes, Self.magic).allSatisfy { $0 == $1 }
  }
}

/// Identifies one awaited connection: 256 random bits, valid for one connection.
package struct LinkToken: Hashable, Sendable, CustomStringConvertible {
  package static let byteCount = 32

  package let bytes: [UInt8]

  /// Uses the kernel's generator, which is fit for secrets.
  package init() {
    var generator = SystemRandomNumberGenerator()
    self.bytes = (0..<Self.byteCount).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
  }

  package init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    self.bytes = bytes
  }

  /// Does not reveal the token.
  package var description: String { "token" }
}

/// Takes connections that began with a preamble.
package protocol PreambleConnectionHandler: Sendable {
  /// Takes over a channel after its preamble. Called on the channel's event loop, with `autoRead` off. The channel then
  /// belongs to the callee. Return false to have it closed instead.
  ///
  /// Bytes that the channel has read beyond the preamble go to the handlers that are in its pipeline when this returns.
  func takeOver(_ channel: any Channel, _ preamble: Preamble) -> Bool
}

/// Reads the first bytes of an accepted connection, then removes itself from the pipeline.
final class PreambleReader: ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer

  private let timeout: TimeAmount
  private let continueConnection: (Preamble?, any Channel) -> Bool
  private var received = ByteBuffer()
  private var deadline: Scheduled<Void>?
  private var isDecided = false

  /// - Parameter begin: receives the preamble, or nil when the connection begins with something else. It adds the
  ///   handlers that read the rest, and returns whether the connection may continue.
  init(timeout: TimeAmount, begin: @escaping (Preamble?, any Channel) -> Bool) {
    self.timeout = timeout
    self.continueConnection = begin
  }

  func handlerAdded(context: ChannelHandlerContext) {
    self.deadline = context.eventLoop.assumeIsolated().scheduleTask(in: self.timeout) {
      context.close(promise: nil)
    }
  }

  func handlerRemoved(context: ChannelHandlerContext) {
    self.deadline?.cancel()
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    // Collect bytes until they show how the connection begins. Then this handler removes itself.
    self.received.writeImmutableBuffer(self.unwrapInboundIn(data))
    guard !self.isDecided else { return }
    let preamble: Preamble?
    switch self.readPreamble() {
    case .needsMoreBytes: return
    case .noPreamble: preamble = nil
    case .preamble(let found): preamble = found
    }
    self.isDecided = true
    self.deadline?.cancel()
    let channel = context.channel
    if preamble != nil { try? channel.syncOptions?.setOption(.autoRead, value: false) }
    guard self.continueConnection(preamble, channel) else { return context.close(promise: nil) }
    if self.received.readableBytes > 0 {
      context.fireChannelRead(self.wrapInboundOut(self.received))
      context.fireChannelReadComplete()
    }
    self.received = ByteBuffer()
    context.pipeline.syncOperations.removeHandler(self, promise: nil)
  }

  private enum PreambleReadResult {
    case needsMoreBytes
    /// The connection begins with something else.
    case noPreamble
    case preamble(Preamble)
  }

  /// Reads the preamble, and removes it from the buffer.
  private func readPreamble() -> PreambleReadResult {
    let bytes = self.received.readableBytesView
    guard let first = bytes.first else { return .needsMoreBytes }
    guard first == Preamble.firstByte, Preamble.isPossiblePrefix(bytes) else { return .noPreamble }
    guard bytes.count >= Preamble.byteCount else { return .needsMoreBytes }
    // Treat a preamble of a later version as TLS, whose handler reports the error and closes the connection.
    guard let preamble = Preamble(bytes: Array(bytes.prefix(Preamble.byteCount))) else { return .noPreamble }
    self.received.moveReaderIndex(forwardBy: Preamble.byteCount)
    return .preamble(preamble)
  }
}
