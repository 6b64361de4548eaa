// SPDX-License-Identifier: Apache-2.0

import GRPCProtobuf
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import Transport

@Suite("Decoding the messages of a session stream", .timeLimit(.minutes(15)))
struct SessionDecodingTests {
  /// A message is one operation. Its answer is the message's first byte, and 1 if the event loop decoded it.
  private struct Service: SessionService {
    func operations(in request: [UInt8]) throws -> [[UInt8]] {
      guard let first = request.first, first != 0 else { throw TestFailure() }
      return [[first, MultiThreadedEventLoopGroup.currentEventLoop == nil ? 0 : 1]]
    }

    func heldByteCount(of operation: [UInt8]) -> Int { 1 }
    func refusal(of operation: [UInt8], _ status: GoogleRPCStatus) -> [UInt8] { [] }
    func messageByteCount(of answer: [UInt8]) -> Int { 1 }
    func response(_ answers: [[UInt8]]) -> [UInt8] { answers.flatMap { $0 } }

    func perform(_ operations: [[UInt8]], _ answers: SessionAnswerSender<[UInt8]>) async {
      for (index, operation) in operations.enumerated() { answers.send(operation, for: index) }
    }
  }

  private static func longMessage(_ byte: UInt8) -> [UInt8] {
    [UInt8](repeating: byte, count: TransportLimits.maxEventLoopFieldCount + 1)
  }

  /// Runs a stream that has received these messages and its end. Returns the answers, and whether the stream failed.
  private func serve(_ messages: [[UInt8]]) async -> (answers: [UInt8], hasFailed: Bool) {
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let outbox = Outbox<SessionReceiver<Service>.Answer>(countMax: .max)
    defer { outbox.close() }
    let answers = Mutex<[UInt8]>([])
    let record: @Sendable ([UInt8]) -> [UInt8] = { bytes in
      answers.withLock { $0 += bytes }
      return bytes
    }
    let end: Void? = try? await withCheckedThrowingContinuation { (finished: CheckedContinuation<Void, any Error>) in
      loop.execute {
        let pipe = TestPipe()
        for message in messages { pipe.add(message) }
        pipe.hasReceivedAll = true
        let port = StreamPort(pipe, on: loop)
        port.resumeWhenFinished(finished)
        port.setReceiver(
          SessionReceiver(
            Service(), SessionLimits(), outbox, SessionTasks(on: EventLoopExecutor(loop)), port, reading: { $0 },
            writing: record))
      }
    }
    return (answers.withLock { $0 }, end == nil)
  }

  @Test("Messages with many fields are decoded on another thread, in their order, before the stream ends")
  func manyFields() async {
    let (answers, hasFailed) = await self.serve([[7], Self.longMessage(8), [9], Self.longMessage(10)])
    #expect(answers == [7, 1, 8, 0, 9, 1, 10, 0] && !hasFailed)
  }

  @Test("An invalid message with many fields ends the stream after the earlier operations")
  func invalid() async {
    let (answers, hasFailed) = await self.serve([[7], Self.longMessage(0), [9]])
    #expect(answers == [7, 1] && hasFailed)
  }
}
