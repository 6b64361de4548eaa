// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
private import Support
internal import SwiftProtobuf

/// The holder's side of one stream of leases. It turns the leader's messages into calls of the cache, and queues the
/// holder's messages.
final class LeaseRequestQueue: Sendable {
  enum Outcome: Sendable {
    /// The holder has given all leases back.
    case released
    /// The process grants no leases at present.
    case refused
    /// The leader has ended the stream, and may still count on the holder.
    case closed
    /// The stream has failed after the leader had renewed the leases.
    case interrupted
  }

  private struct Renewal {
    let number: UInt64
    let sent: ContinuousClock.Instant
    let returned: [FileID]
  }

  private struct State {
    var lastRenewal: UInt64 = 0
    var unanswered: [Renewal] = []
    /// Whether the cache has been told of a renewal, so that it may contain data.
    var hasLeases = false
    /// Whether the cache must hear of no more renewals.
    var isEnding = false
    var outcome = Outcome.closed
    var sparesForgottenFiles: Bool = false
  }

  /// No more renewals are sent while this many are unanswered.
  private static let unansweredRenewalsMax = 8

  let requests: AsyncStream<Blocktree_V1_HoldLeasesRequest>
  private let continuation: AsyncStream<Blocktree_V1_HoldLeasesRequest>.Continuation
  private let user: any LeaseUser
  private let state = Mutex(State())

  /// - Parameter renews: false if the stream only gives the leases back.
  init(holder: Data, path: String, user: any LeaseUser, renews: Bool) {
    // The leader's recalls limit the number of confirmations.
    (self.requests, self.continuation) = AsyncStream.makeStream()
    self.user = user
    let first: Blocktree_V1_HoldLeasesRequest = .with { ($0.holder, $0.path) = (holder, path) }
    if renews { self.renew(first) } else { self.continuation.yield(first) }
  }

  var outcome: Outcome { self.state.withLock { $0.outcome } }
  var sparesForgottenFiles: Bool { self.state.withLock { $0.sparesForgottenFiles } }
  var hasHadLeases: Bool { self.state.withLock { $0.hasLeases } }

  func renewRegularly() async {
    // All holders reconnect at once after an election. Random pauses spread their renewals.
    while (try? await Task.sleep(for: LeaseHolder.renewalInterval * Double.random(in: 0.8...1))) != nil {
      if self.user.isIdle { self.end() } else { self.renew(.init()) }
    }
  }

  private func renew(_ request: Blocktree_V1_HoldLeasesRequest) {
    var request = request
    self.state.withLock { state in
      guard !state.isEnding, state.unanswered.count < Self.unansweredRenewalsMax else { return }
      state.lastRenewal += 1
      let renewal = Renewal(number: state.lastRenewal, sent: .now, returned: self.user.directoriesToReturn())
      state.unanswered.append(renewal)
      (request.renewal, request.returned) = (renewal.number, renewal.returned.map(\.message))
      self.continuation.yield(request)
    }
  }

  func handle(_ message: Blocktree_V1_HoldLeasesResponse) throws {
    for message in message.recalls {
      let (recall, number) = (try LeaseRecall(message), message.number)
      self.user.forget(recall)
      // A slow recall must not delay the others.
      Task(executorPreference: nil) {
        await self.user.finish(recall)
        self.continuation.yield(.with { $0.confirmed = [number] })
      }
    }
    guard message.renewal != 0 else { return }
    guard message.leaseMs > 0 else { return self.end(as: .refused) }
    self.state.withLock { state in
      let answered = state.unanswered.prefix { $0.number <= message.renewal }
      state.unanswered.removeFirst(answered.count)
      guard !state.isEnding, let renewal = answered.last, renewal.number == message.renewal else { return }
      (state.hasLeases, state.sparesForgottenFiles) = (true, message.sparesForgottenFiles)
      self.user.leasesRenewed(
        until: renewal.sent + .milliseconds(message.leaseMs) - LeaseHolder.safetyMargin,
        returned: answered.flatMap(\.returned), asked: renewal.sent)
    }
  }

  /// Gives all leases back, which makes the leader end the stream.
  func end(as outcome: Outcome = .released) {
    guard self.stopUsingLeases() else { return }
    if outcome == .refused { self.state.withLock { $0.outcome = outcome } }
    Task {
      await self.user.finish(.everything)
      self.state.withLock { $0.outcome = outcome }
      self.continuation.yield(.with { $0.ends = true })
    }
  }

  /// Call this when the stream has ended for any reason.
  func close() {
    self.continuation.finish()
    guard self.stopUsingLeases(), self.hasHadLeases else { return }
    // The next leader waits for this, so begin at once.
    Task { await self.user.finish(.everything) }
  }

  /// Returns false if that was done before.
  private func stopUsingLeases() -> Bool {
    self.state.withLock { state in
      guard !state.isEnding else { return false }
      state.isEnding = true
      self.user.leasesLost()
      return true
    }
  }
}
