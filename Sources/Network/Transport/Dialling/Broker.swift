// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import Trust

/// Makes connections to processes that cannot be dialled directly.
package protocol ConnectionBroker: Sendable {
  /// How long to dial a process before asking the broker as well.
  func brokerDelay(for process: TreePath) -> Duration

  /// How long to wait before asking about a process, because a recent request has failed; otherwise zero.
  func retryDelay(for process: TreePath) -> Duration

  /// Why a relay has recently not connected to a process, as a clause for an error; nil if no relay has answered.
  func relayAnswer(about process: TreePath) -> String?

  /// Returns a channel to a process that will serve calls on it. The channel has not read anything yet and does not
  /// read by itself (`autoRead` is off). It belongs to the caller.
  ///
  /// - Throws: the reason why no channel could be made; `CancellationError`.
  func channel(to process: TreePath) async throws -> BrokeredChannel

  /// Reports that a process was reached, and how.
  func reached(_ process: TreePath, with way: ConnectionMethod)
}

package enum ConnectionMethod: Hashable, Sendable {
  case dialled
  case brokered
}

/// A channel that was made with the help of other processes.
package struct BrokeredChannel: Sendable {
  package let channel: any Channel
  package let kind: LinkKind

  package init(_ channel: any Channel, _ kind: LinkKind) {
    self.channel = channel
    self.kind = kind
  }
}
