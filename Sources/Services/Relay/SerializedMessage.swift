// SPDX-License-Identifier: Apache-2.0

private import BlocktreeSchema
internal import Trust

/// A serialised message that waits for a program's stream. It uses memory from its sender's share until it was written:
/// many programs that read slowly could otherwise fill the memory of the process.
struct SerializedMessage: Sendable {
  let bytes: [UInt8]
  private let memory: SharedLimit.Reservation?

  /// - Parameter call: the number of the call; 0 for a message that needs no answer.
  init(_ message: IncomingMessage, call: UInt64) {
    self.bytes = message.fastMessage(call: call).serializedBytes()
    self.memory = message.memory
  }
}
