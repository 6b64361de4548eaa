// SPDX-License-Identifier: Apache-2.0

private import Synchronization

/// Lets holders open their streams one at a time.
///
/// After an election, all holders reconnect at once. Serving them together would delay every other call, and even the
/// messages of the other members, so that the leader would lose its majority.
final class HolderAdmission: Sendable {
  private struct Waiter {
    let holder: LeaseHolderID
    let continuation: CheckedContinuation<Bool, Never>
  }

  /// The time between two holders: several times as long as opening a stream takes.
  static let interval = Duration.milliseconds(2)

  private let waiterCountMax: Int
  private let pause: @Sendable () async -> Void
  /// In the order of their arrival. Nil while no holder has the turn.
  private let waiters = Mutex<[Waiter]?>(nil)

  /// - Parameter pause: takes the time of one turn.
  init(
    waiterCountMax: Int = LeaseLimits.holdersMax,
    pause: @escaping @Sendable () async -> Void = { try? await Task.sleep(for: HolderAdmission.interval) }
  ) {
    (self.waiterCountMax, self.pause) = (waiterCountMax, pause)
  }

  var waiterCount: Int { self.waiters.withLock { $0?.count ?? 0 } }

  /// Returns when the holder may open its stream.
  ///
  /// - Parameter urgentHolders: returns the holders that go first.
  /// - Throws: `busy` if too many holders are waiting.
  func admit(_ holder: LeaseHolderID, urgentHolders: () -> Set<LeaseHolderID>) async throws(SectorError) {
    let hasTurn = await withCheckedContinuation { continuation in
      self.waiters.withLock { waiters in
        guard let count = waiters?.count else {
          waiters = []
          return continuation.resume(returning: true)
        }
        guard count < self.waiterCountMax else { return continuation.resume(returning: false) }
        waiters?.append(Waiter(holder: holder, continuation: continuation))
      }
    }
    guard hasTurn else { throw .busy }
    await self.pause()
    self.passTurn(preferring: urgentHolders())
  }

  private func passTurn(preferring urgent: Set<LeaseHolderID>) {
    self.waiters.withLock { waiters in
      guard waiters?.isEmpty == false else { return waiters = nil }
      let index = urgent.isEmpty ? nil : waiters?.firstIndex { urgent.contains($0.holder) }
      waiters?.remove(at: index ?? 0).continuation.resume(returning: true)
    }
  }
}
