// SPDX-License-Identifier: Apache-2.0

import GRPCProtobuf
import NIOCore
import NIOEmbedded
import Testing

@testable import Transport

@Suite("Memory of a session stream")
struct SessionReceiverTests {
  /// Counts the existing operations.
  private final class Operation: Sendable {
    private let count: Counter

    init(_ count: Counter) {
      self.count = count
      count.add(1)
    }

    deinit { self.count.add(-1) }
  }

  private struct Service: SessionService {
    func operations(in request: [Operation]) -> [Operation] { request }
    func heldByteCount(of operation: Operation) -> Int { 1 }
    func refusal(of operation: Operation, _ status: GoogleRPCStatus) -> UInt8 { 0 }
    func messageByteCount(of answer: UInt8) -> Int { 1 }
    func response(_ answers: [UInt8]) -> [UInt8] { answers }

    func perform(_ operations: [Operation], _ answers: SessionAnswerSender<UInt8>) async {
      for index in operations.indices { answers.send(1, for: index) }
    }
  }

  /// A stream on an event loop that the test runs.
  private final class Stream {
    let loop = EmbeddedEventLoop()
    private let pipe = TestPipe()
    let port: StreamPort
    let (begun, held) = (Counter(), Counter())
    private(set) var answered: [UInt8] = []
    private let answers = Outbox<SessionReceiver<Service>.Answer>(countMax: .max)

    init() {
      self.port = StreamPort(self.pipe, on: self.loop)
      let (begun, held) = (self.begun, self.held)
      self.port.setReceiver(
        SessionReceiver(
          Service(), SessionLimits(), self.answers, SessionTasks(on: EventLoopExecutor(self.loop)), self.port,
          reading: { message in
            begun.add(message.count)
            return message.map { _ in Operation(held) }
          },
          writing: { [weak self] answers in
            self?.answered += answers
            return answers
          }))
    }

    func hear(_ count: Int) {
      self.pipe.add([UInt8](repeating: 0, count: count))
      self.port.deliver()
    }

    func end() {
      self.port.closed()
      self.answers.close()
    }
  }

  @Test("Answered operations are released, however many arrived together")
  func answered() {
    let stream = Stream()
    for count in [200, 1, 1, 1] {
      stream.hear(count)
      #expect(stream.held.value == count)
      stream.loop.run()
      #expect(stream.held.value == 0)
    }
    #expect(stream.begun.value == 203)
    stream.end()
  }

  @Test("On shutdown, only started operations are kept, and the others are declined")
  func stopped() {
    let stream = Stream()
    stream.hear(2)
    stream.port.reportServerStopping()
    stream.hear(3)
    stream.loop.run()
    #expect(stream.answered.sorted() == [0, 0, 0, 1, 1])
    #expect(stream.held.value == 0)
    stream.end()
  }
}
