// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// Lets holders open their streams one at a time.
///
/// After an election, all holders reconnect at once. Serving them together would delay every other call, and even the
/// messages of the other members, so that the leader would lose its majority.
final class HolderAdmission: Sendable {
  private struct Waiter {
    let holder: LeaseHolderID
    let continuation: CheckedContinuation<Void, Never>
  }

  /// The time between two holders: several times as long as opening a stream takes.
  static let interval = Duration.milliseconds(2)

  /// Counts the holders that wait or have the turn.
  private let places: SharedLimit
  private let pause: @Sendable () async -> Void
  /// In the order of their arrival. Nil while no holder has the turn.
  private let waiters = Mutex<[Waiter]?>(nil)

  /// - Parameter pause: takes the time of one turn.
  init(
    places: SharedLimit = SharedLimit(LeaseLimits.holdersMax, ownMax: LeaseLimits.holdersPerPrincipalMax),
    pause: @escaping @Sendable () async -> Void = { try? await Task.sleep(for: HolderAdmission.interval) }
  ) {
    (self.places, self.pause) = (places, pause)
  }

  var waiterCount: Int { self.waiters.withLock { $0?.count ?? 0 } }

  /// Returns when the holder may open its stream.
  ///
  /// - Parameter urgentHolders: returns the holders that go first.
  /// - Throws: `busy` if the principal's holders already have its share of the queue.
  func admit(
    _ holder: LeaseHolderID, of principal: TreePath, urgentHolders: () -> Set<LeaseHolderID>
  ) async throws(SectorError) {
    guard let place = self.places.reserve(for: principal) else { throw .busy }
    defer { withExtendedLifetime(place) {} }
    await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
      self.waiters.withLock { waiters in
        guard waiters != nil else {
          waiters = []
          return continuation.resume()
        }
        waiters?.append(Waiter(holder: holder, continuation: continuation))
      }
    }
    await self.pause()
    self.passTurn(preferring: urgentHolders())
  }

  private func passTurn(preferring urgent: Set<LeaseHolderID>) {
    self.waiters.withLock { waiters in
      guard waiters?.isEmpty == false else { return waiters = nil }
      let index = urgent.isEmpty ? nil : waiters?.firstIndex { urgent.contains($0.holder) }
      waiters?.remove(at: index ?? 0).continuation.resume()
    }
  }
}
