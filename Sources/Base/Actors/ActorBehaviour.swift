// SPDX-License-Identifier: Apache-2.0

/// An actor's state and its message handler. The actor handles one message at a time, even while suspended.
package protocol ActorBehaviour<Message> {
  associatedtype Message: Sendable

  /// Handles one message. A thrown error ends the actor. Stopping the actor cancels the handler's task; the actor ends
  /// after the handler has returned.
  mutating func receive(_ message: Message, in context: ActorContext<Message>) async throws

  /// Called once, when the actor ends.
  mutating func end()
}

extension ActorBehaviour {
  package mutating func end() {}
}
