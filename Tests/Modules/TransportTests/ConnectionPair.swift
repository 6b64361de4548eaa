// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

/// Both ends of an HTTP/2 connection in memory. The test decides when bytes move.
final class ConnectionPair {
  /// A stream of the server with its messages.
  final class Served: HTTP2Call {
    let stream: HTTP2Stream
    var messages: [[UInt8]] = []
    var takesMessages: Bool
    private(set) var hasEnded = false
    /// Whether the stream was told that the connection ends.
    private(set) var knowsOfEnd = false

    init(_ stream: HTTP2Stream, takesMessages: Bool) {
      self.stream = stream
      self.takesMessages = takesMessages
    }

    func streamChanged() {
      while self.takesMessages, let message = self.stream.popMessage() { self.messages.append(message) }
      if let refusal = self.stream.refusal, self.stream.canSend { self.stream.sendStatus(CallStatus(refusal)) }
      if !self.stream.isOpen { self.hasEnded = true }
    }

    func streamBecameWritable() {}

    func connectionBeganDraining() { self.knowsOfEnd = true }

    func answer(_ messages: [[UInt8]] = []) {
      self.stream.sendHead(.answer([:]))
      for message in messages { self.stream.send(message) }
      self.stream.sendStatus(CallStatus(Status(code: .ok, message: "")))
    }
  }

  static let method = MethodDescriptor(fullyQualifiedService: "test.Bytes", method: "Call")

  let (client, server) = (EmbeddedChannel(), EmbeddedChannel())
  let budget: ReceiveBudget
  private(set) var served: [Served] = []
  /// Whether the server's streams accept messages as they arrive.
  var takesMessages = true
  /// Number of non-empty writes by each end.
  private(set) var writeCounts = (client: 0, server: 0)
  let caller: HTTP2Connection

  /// - Parameters:
  ///   - hasClient: Whether a correct client exists; otherwise the test writes the bytes.
  ///   - hasStartWindows: Whether the server treats its peer as a client instead of a node.
  init(
    _ limits: TransportLimits = TransportLimits(), budget: Int = 64 << 20, hasClient: Bool = true,
    roundTrip: TimeAmount = .zero, hasStartWindows: Bool = false,
    inflateInBackground: HTTP2Connection.BackgroundInflater? = nil
  ) throws {
    self.budget = ReceiveBudget(limit: budget)
    self.caller = try HTTP2Connection(isServer: false, limits: limits, at: .uptimeNanoseconds(0))
    let address = try SocketAddress(ipAddress: "127.0.0.1", port: 1)
    try self.client.connect(to: address).wait()
    try self.server.connect(to: address).wait()
    let handler = try HTTP2Connection(
      isServer: true, limits: hasStartWindows ? limits.forClient : limits, budget: self.budget,
      inflateInBackground: inflateInBackground,
      at: .uptimeNanoseconds(0),
      serve: { [weak self] stream in
        guard let self else { return }
        let served = Served(stream, takesMessages: self.takesMessages)
        stream.owningCall = served
        self.served.append(served)
      })
    try self.server.pipeline.syncOperations.addHandler(handler)
    if hasClient { try self.client.pipeline.syncOperations.addHandler(self.caller) }
    for end in [self.client, self.server] { end.embeddedEventLoop.advanceTime(by: roundTrip) }
    self.move()
  }

  deinit {
    _ = try? self.client.finish(acceptAlreadyClosed: true)
    _ = try? self.server.finish(acceptAlreadyClosed: true)
  }

  /// Moves bytes until neither end has more to send.
  func move() {
    var hasMoved = true
    while hasMoved {
      hasMoved = false
      for (from, to, count) in [
        (self.client, self.server, \ConnectionPair.writeCounts.client),
        (self.server, self.client, \ConnectionPair.writeCounts.server),
      ] {
        from.embeddedEventLoop.run()
        while let bytes = try? from.readOutbound(as: ByteBuffer.self) {
          hasMoved = true
          self[keyPath: count] += 1
          if to.isActive { _ = try? to.writeInbound(bytes) }
        }
      }
    }
  }

  /// Starts a call.
  func call(_ messages: [[UInt8]], metadata: Metadata = [:], isEnding: Bool = true) -> HTTP2Stream {
    let stream = HTTP2Stream(self.caller)
    #expect(stream.sendRequest(.request(Self.method, authority: "test", metadata)))
    for message in messages { stream.send(message) }
    if isEnding { stream.sendEnd() }
    return stream
  }
}
