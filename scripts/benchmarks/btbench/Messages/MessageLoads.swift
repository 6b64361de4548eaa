// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation

/// Sends messages of 256 bytes from a client to a program, through the process to which the program is attached.
struct MessageLoads: Sendable {
  let client: Client
  let scope: String
  let scale: Scale
  /// The ids of the processes that receive and answer the messages.
  let pids: [Int32]

  private var processorTime: Double { ProcessorTime.ofThisProcess + ProcessorTime.of(self.pids) }

  private static let payload = MessagePayload(typeName: "bench", bytes: PseudorandomData.bytes(256))
  /// The number of messages between two checks of the time.
  private static let messagesPerTimeCheck = 64

  func measure(_ figures: inout Figures) async throws {
    let (client, scope, scale) = (self.client, self.scope, self.scale)
    try await client.withMessageSession { session in
      for inFlight in [1, 64] {
        let (before, begin) = (self.processorTime, ContinuousClock.now)
        let rate = try await client.onEventLoop {
          try await ConcurrentLoad(inFlight: inFlight, duration: scale.loadDuration).measureCallRate {
            guard try await session.call(MessageEchoCommand.echoService, scope: scope, Self.payload) == Self.payload
            else { throw BenchFailure("the answer is not the message that was sent") }
            return true
          }
        }
        figures.add("message.ask.\(inFlight)", rate, "asks/s")
        self.add("ask.\(inFlight)", since: before, rate * ((.now - begin) / .seconds(1)), &figures)
      }
      let before = try await Self.receivedCount(session, scope)
      let (busy, begin) = (self.processorTime, ContinuousClock.now)
      try await client.onEventLoop {
        while ContinuousClock.now < begin + scale.loadDuration {
          for _ in 0..<Self.messagesPerTimeCheck {
            try await session.post(MessageEchoCommand.countService, scope: scope, Self.payload)
          }
        }
        try await session.flush()
      }
      // The answer comes after nearly all accepted messages were handled.
      let after = try await Self.receivedCount(session, scope)
      figures.add("message.tell", ConcurrentLoad.rate(after - before, since: begin), "tells/s")
      self.add("tell", since: busy, Double(after - before), &figures)
    }
  }

  /// Adds a figure: the processor time for each message, of this process and those in `pids` together.
  private func add(_ name: String, since before: Double, _ count: Double, _ figures: inout Figures) {
    figures.add("message.processor.\(name)", (self.processorTime - before) * 1e6 / max(count, 1), "µs")
  }

  private static func receivedCount(_ session: MessageSession, _ scope: String) async throws -> Int {
    let answer = try await session.call(MessageEchoCommand.countService, scope: scope, self.payload)
    guard let count = Int(String(decoding: answer.bytes, as: UTF8.self)) else {
      throw BenchFailure("the answer is not a number of messages")
    }
    return count
  }
}
