// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf
package import Transport

extension SessionOperation {
  /// Opens a session over a connection. Sends the operations of `stream` until it ends, and delivers the answers until
  /// the process ends the session.
  ///
  /// Everything runs on the event loop of the connection, without a task: pending operations are sent at the end of
  /// each turn of the loop, and answers are delivered as they are read.
  ///
  /// - Parameter answered: returns false if the answer belongs to no operation of this session. Then the session ends.
  package static func exchange(
    _ stream: OperationStream<Self, Outcome>, over connection: NodeConnection,
    answered: @escaping @Sendable (UInt64, Outcome) -> Bool
  ) async throws {
    defer { stream.setWakeSignal(nil) }
    try await connection.makeDirectCall(self.method) { SessionStreamHandler(stream, answered, $0) }
  }

  /// Delivers the answers in a message.
  fileprivate static func deliverResults(_ message: Response, _ answered: (UInt64, Outcome) -> Bool) throws {
    for (id, outcome) in try self.results(message) {
      guard answered(id, outcome) else { throw BlocktreeError.malformedAnswer("id") }
    }
  }
}

/// Sends the operations of a session, and receives the answers.
private final class SessionStreamHandler<Operation: SessionOperation>: StreamReceiver {
  private let stream: OperationStream<Operation, Operation.Outcome>
  private let answered: (UInt64, Operation.Outcome) -> Bool
  private let port: StreamPort
  /// Nil until the call has begun.
  private var wakeSignalOnceStarted: WakeSignal?

  init(
    _ stream: OperationStream<Operation, Operation.Outcome>, _ answered: @escaping (UInt64, Operation.Outcome) -> Bool,
    _ port: StreamPort
  ) {
    self.stream = stream
    self.answered = answered
    self.port = port
  }

  func becameWritable() {
    if self.wakeSignalOnceStarted == nil {
      let wakeSignal = WakeSignal(self.port) { [weak self] in self?.send() }
      self.wakeSignalOnceStarted = wakeSignal
      self.stream.setWakeSignal(wakeSignal)
    }
    self.send()
  }

  private func send() {
    guard let wakeSignalOnceStarted else { return }
    do {
      while self.port.isWritable {
        switch self.stream.nextStep(wakeSignalOnceStarted) {
        case .send(let batch): self.port.write(try Operation.batchRequest(batch).serializedBytes())
        case .wait: return
        case .end: return self.port.finishReceiver()
        }
      }
    } catch {
      self.port.finishReceiver(throwing: error)
    }
  }

  func received(_ message: [UInt8]) {
    do { try Operation.deliverResults(Operation.Response(serializedBytes: message), self.answered) } catch {
      self.port.finishReceiver(throwing: error)
    }
  }

  func peerFinishedSending() { self.port.finishReceiver() }
}
