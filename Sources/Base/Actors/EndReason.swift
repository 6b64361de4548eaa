// SPDX-License-Identifier: Apache-2.0

/// Why an actor has ended.
package enum EndReason: Hashable, Sendable {
  /// The actor stopped itself.
  case finished
  /// Other code stopped the actor.
  case stopped
  /// The parent ended or restarted.
  case parentEnded
  /// The actor failed, and its supervision did not allow a restart.
  case failed(ActorFailure)
  /// The runtime was shut down.
  case shutDown
  /// The watched address has no living actor.
  case noSuchActor
}

/// The description of an error that an actor threw. A text, so that other actors do not depend on its error types.
package struct ActorFailure: Error, Hashable, Sendable, CustomStringConvertible {
  /// The longest description, in characters.
  package static let characterCountMax = 256

  package let description: String

  package init(_ error: any Error) {
    if let failure = error as? ActorFailure {
      self = failure
    } else {
      self.description = String(String(describing: error).prefix(Self.characterCountMax))
    }
  }
}

/// The end of an actor, as reported to its watchers.
package struct ActorEnd: Hashable, Sendable {
  package let address: ActorAddress
  package let reason: EndReason
}
