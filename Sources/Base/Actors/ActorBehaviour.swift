// SPDX-License-Identifier: Apache-2.0

/// An actor's state and its message handler. The actor handles one message at a time.
///
/// `receive` is not async and should return quickly: a caller that asks an idle actor runs `receive` on its own thread.
package protocol ActorBehaviour<Message> {
  associatedtype Message: Sendable

  /// Handles one message. A thrown error is a failure, which the actor's `Supervision` handles.
  mutating func receive(_ message: Message, in context: ActorContext<Message>) throws

  /// Called once when this state is dropped, because the actor ends or restarts. At the end, the children have ended
  /// before this call; at a restart, they are stopped after it.
  mutating func end(_ reason: EndReason)
}

/// An actor's state and its async message handler. The actor handles one message at a time, even while suspended.
package protocol AsyncActorBehaviour<Message> {
  associatedtype Message: Sendable

  /// Handles one message. A thrown error is a failure. Stopping the actor cancels the handler's task; the actor ends
  /// after the handler has returned.
  mutating func receive(_ message: Message, in context: ActorContext<Message>) async throws

  /// Called once when this state is dropped; see `ActorBehaviour`.
  mutating func end(_ reason: EndReason)
}

extension ActorBehaviour {
  package mutating func end(_ reason: EndReason) {}
}

extension AsyncActorBehaviour {
  package mutating func end(_ reason: EndReason) {}
}
