// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization

/// Calls of a program that the owner hosts. It must get each message at most once, with the correct sender.
struct CallWork: Sendable {
  private struct Calls {
    /// The caller of each number.
    var callers: [UInt64: Role] = [:]
    var received: Set<UInt64> = []
    /// Whether the program has been reachable.
    var hasStarted = false
  }

  private final class Table: Sendable {
    let calls = Mutex(Calls())
  }

  private let transcript: Transcript
  private let numbers: Counter
  private let table = Table()

  private static let service = "simulated"
  private static let subject = "service"

  init(_ transcript: Transcript, _ numbers: Counter) { (self.transcript, self.numbers) = (transcript, numbers) }

  /// Runs the program until the task is cancelled.
  func host(by owner: Person) async {
    while !Task.isCancelled {
      do {
        try await owner.client.host(
          [Self.service], in: "/", attached: { _ in self.table.calls.withLock { $0.hasStarted = true } }
        ) { message in
          self.note(message)
          return message.payload
        }
      } catch { try? await Task.sleep(for: .milliseconds(200)) }
    }
  }

  private func note(_ message: ReceivedMessage) {
    let number = message.payload.bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    let (isFirst, caller) = self.table.calls.withLock { calls in
      (calls.received.insert(number).inserted, calls.callers[number])
    }
    if !isFirst { self.transcript.report("the program got message \(number) twice", on: Self.subject) }
    if caller?.path != message.sender {
      self.transcript.report(
        "message \(number) of \(caller.map { "\($0)" } ?? "an unknown caller") seems to come from \(message.sender)",
        on: Self.subject)
    }
  }

  func callProgram(_ person: Person) async throws {
    guard self.table.calls.withLock({ $0.hasStarted }) else { return }
    let number = self.numbers.next()
    self.table.calls.withLock { $0.callers[number] = person.role }
    let payload = MessagePayload(bytes: (0..<8).map { UInt8(truncatingIfNeeded: number >> (56 - 8 * UInt64($0))) })
    let text = "call the program with \(number)"
    let event = self.transcript.begin(text, by: person.name, on: Self.subject)
    do {
      let answer = try await person.client.call(Self.service, scope: "/", payload)
      self.transcript.end(event, "answered")
      if answer != payload { self.transcript.report("call \(number) got the answer to another one", on: Self.subject) }
    } catch let error as BlocktreeError {
      self.transcript.end(event, "\(error)")
      self.transcript.judge(error, of: event, text, on: Self.subject, by: person)
    }
  }
}
