// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
private import Support

/// A change to an open file. It can be sent any number of times and is made once, even through another open file after
/// the first one was lost with its process.
package final class OpenFileChange: Sendable {
  private struct State {
    var id: Blocktree_V1_OperationId?
    /// The later changes that wait for the id. Nil unless an attempt is about to get one.
    var waiters: [CheckedContinuation<Void, Never>]?
  }

  private let state: Mutex<State> = Mutex(State())
  private let origin: Mutex<RequestOrigin?> = Mutex(nil)

  package init() {}

  /// The origin of the first attempt. The cluster refuses a retry that differs from that attempt.
  func firstOrigin(_ present: RequestOrigin) -> RequestOrigin {
    self.origin.withLock { first in
      first = first ?? present
      return first ?? present
    }
  }

  /// The operation id that the cluster knows the change by; nil until it is first sent.
  var id: Blocktree_V1_OperationId? {
    get { self.state.withLock { $0.id } }
    set {
      self.state.withLock { $0.id = newValue }
      if newValue != nil { self.releaseSuccessors() }
    }
  }

  /// Announces an attempt. Writes that follow this change wait until it has an id, so they cannot overtake it. Call
  /// ``releaseSuccessors()`` when the attempt has ended, because it may get no id.
  package func holdSuccessors() {
    self.state.withLock { if $0.id == nil, $0.waiters == nil { $0.waiters = [] } }
  }

  package func releaseSuccessors() {
    for waiter in self.state.withLock({ $0.waiters.take() }) ?? [] { waiter.resume() }
  }

  /// The id, after an announced attempt has got one or has ended.
  func awaitedID() async -> Blocktree_V1_OperationId? {
    if let id = self.id { return id }
    await withCheckedContinuation { (waiter: CheckedContinuation<Void, Never>) in
      let waits: Bool = self.state.withLock { $0.waiters?.append(waiter) != nil }
      if !waits { waiter.resume() }
    }
    return self.id
  }
}
