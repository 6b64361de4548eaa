// SPDX-License-Identifier: Apache-2.0

package import GRPCCore

/// Confirms the caller of one call again, whenever a part of the answer is about to leave.
///
/// A handler may read a newer state than the one that admitted its caller, for example at a follower that catches up.
/// A check after the read sees that state or a later one, so a removed caller gets nothing from after the removal.
///
/// The transport checks each message and the status. It does not check the messages of a ``DirectStream``: a session
/// checks each operation itself.
package struct CallerCheck: Sendable {
  private let mayRemoveCaller: Bool
  private let currentRefusal: @Sendable () -> RPCError?

  /// - Parameters:
  ///   - mayRemoveCaller: whether the call can end its own caller's access. Its success is then always reported.
  ///   - refusal: returns nil while the caller is confirmed. It runs on event loops, so it must not block.
  package init(mayRemoveCaller: Bool = false, refusal: @escaping @Sendable () -> RPCError?) {
    self.mayRemoveCaller = mayRemoveCaller
    self.currentRefusal = refusal
  }

  /// The error to send instead of a message or a success; nil if the caller may have it.
  package func refusalOfAnswer() -> RPCError? { self.mayRemoveCaller ? nil : self.currentRefusal() }

  /// The error to send instead of another error, which could reveal a name, for example.
  package func refusalOfFailure() -> RPCError? { self.currentRefusal() }
}
