// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

internal import struct Synchronization.Atomic

final class ServerConnection: Sendable {
  let identity: ConnectionIdentity
  /// The number of this connection within the server; later connections have higher numbers.
  let number: UInt64
  let channel: any Channel
  let budget: ReceiveBudget
  private let refusing = Atomic(false)

  init(_ identity: ConnectionIdentity, number: UInt64, channel: any Channel, budget: ReceiveBudget) {
    self.identity = identity
    self.number = number
    self.channel = channel
    self.budget = budget
  }

  /// Whether the server refuses further calls on the connection.
  var refusesCalls: Bool { self.refusing.load(ordering: .acquiring) }

  func refuseCalls() { self.refusing.store(true, ordering: .releasing) }
}
