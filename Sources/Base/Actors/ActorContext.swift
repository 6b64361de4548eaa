// SPDX-License-Identifier: Apache-2.0

/// A handler's access to its own actor.
package struct ActorContext<Message: Sendable>: Sendable {
  let cell: TypedActorCell<Message>

  /// Ends this actor after the current message, before all waiting ones.
  package func stop() { self.cell.stop() }
}
