// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// An actor's access to itself and its runtime. It may be stored: after the actor's end, its methods have no effect.
package struct ActorContext<Message: Sendable>: Sendable {
  let cell: TypedActorCell<Message>

  package var runtime: ActorRuntime { self.cell.runtime }
  package var ref: ActorRef<Message> { ActorRef(cell: self.cell) }

  /// Ends this actor after the current message, before all waiting ones.
  package func stop() { self.cell.stop(.finished) }

  /// Spawns a child actor. It ends before this actor does. When this actor restarts, its old state ends first, then the
  /// children, and then the new state is made.
  package func spawn<Behaviour: ActorBehaviour>(
    named name: String? = nil, _ options: ActorOptions = .standard,
    make: @escaping @Sendable (ActorContext<Behaviour.Message>) throws -> sending Behaviour
  ) throws(SpawnError) -> ActorRef<Behaviour.Message> {
    try self.runtime.spawn(named: name, options, parent: self.cell, make: make)
  }

  /// Spawns a child actor with an async handler. It ends before this actor ends or restarts.
  package func spawn<Behaviour: AsyncActorBehaviour>(
    named name: String? = nil, _ options: ActorOptions = .standard,
    make: @escaping @Sendable (ActorContext<Behaviour.Message>) throws -> sending Behaviour
  ) throws(SpawnError) -> ActorRef<Behaviour.Message> {
    try self.runtime.spawn(named: name, options, parent: self.cell, make: make)
  }

  /// Sends this actor one message when the other actor ends, after all messages that the other one sent before. If the
  /// other actor has ended already, the message comes soon. A restart or the end of this actor ends the watch.
  ///
  /// - Parameter notice: makes the message. It is called on any thread.
  @discardableResult
  package func watch(
    _ other: AnyActorRef, as notice: @escaping @Sendable (ActorEnd) -> Message
  ) throws(WatchError) -> Watch {
    try self.watch(other.cell, at: other.address, notice)
  }

  /// Watches an actor of this runtime by its address. If no actor lives there, the message has the reason
  /// `EndReason.noSuchActor`.
  @discardableResult
  package func watch(
    _ address: ActorAddress, as notice: @escaping @Sendable (ActorEnd) -> Message
  ) throws(WatchError) -> Watch {
    try self.watch(self.runtime.actor(at: address)?.cell, at: address, notice)
  }

  private func watch(
    _ watched: ActorCell?, at address: ActorAddress, _ notice: @escaping @Sendable (ActorEnd) -> Message
  ) throws(WatchError) -> Watch {
    let watch = Watch(watcher: self.cell, watched: watched) { reason, watch in
      TypedEnvelope(notice(ActorEnd(address: address, reason: reason)), .notice(watch))
    }
    try self.cell.addWatchOnOther(watch)
    if let watched { watched.observe(watch) } else { watch.actorEnded(.noSuchActor) }
    return watch
  }
}
