// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// A message that was not delivered, and whose sender was not told.
package struct DeadLetter: Hashable, Sendable {
  /// Position among all dead letters of a runtime, from 1.
  package let sequence: UInt64
  package let to: ActorAddress
  /// The message's type. The message itself is not stored: a stored question would keep its asker waiting.
  package let typeName: String
  package let reason: Reason

  package enum Reason: String, Hashable, Sendable {
    /// The mailbox was full.
    case mailboxFull
    /// The actor had ended, or ended before it handled the message.
    case stopped
  }
}

/// The most recent dead letters.
package final class DeadLetters: Sendable {
  private struct Ring {
    var letters: [DeadLetter] = []
    var count: UInt64 = 0
  }

  private let ring = Mutex(Ring())
  /// When this many are stored, a new one replaces the oldest.
  private let storedLettersMax: Int

  init(storedLettersMax: Int) { self.storedLettersMax = max(1, storedLettersMax) }

  /// Total number of dead letters so far.
  package var totalCount: UInt64 { self.ring.withLock { $0.count } }

  /// The stored dead letters, oldest first.
  package var all: [DeadLetter] {
    self.ring.withLock { ring in
      guard ring.letters.count == self.storedLettersMax else { return ring.letters }
      let start = Int(ring.count % UInt64(self.storedLettersMax))
      return Array(ring.letters[start...] + ring.letters[..<start])
    }
  }

  func add(to: ActorAddress, typeName: String, reason: DeadLetter.Reason) {
    self.ring.withLock { ring in
      let envelope = DeadLetter(sequence: ring.count + 1, to: to, typeName: typeName, reason: reason)
      if ring.letters.count < self.storedLettersMax {
        ring.letters.append(envelope)
      } else {
        ring.letters[Int(ring.count % UInt64(self.storedLettersMax))] = envelope
      }
      ring.count += 1
    }
  }
}
