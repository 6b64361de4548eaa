// SPDX-License-Identifier: Apache-2.0

package import Raft
package import SectorStore

/// Sends messages to other members.
package protocol ReplicaTransport: Sendable {
  /// Sends a message without waiting, or drops it. The message may be held back until the next ``flush()``. Called with
  /// the driver's lock held, so it must not call the driver, and should not wake a thread that might.
  ///
  /// - Parameter payloads: one for each entry of an append, none for other messages.
  func send(_ message: Raft.Message, payloads: [LogPayload?], to member: MemberID)

  /// Sends all messages that were held back. Called without the driver's lock.
  func flush()
}
