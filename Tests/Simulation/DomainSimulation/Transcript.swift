// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Everything that people did and saw in a world, all faults, and the violated expectations.
final class Transcript: Sendable {
  struct EventID: Hashable, Sendable { fileprivate let index: Int }

  private struct Event {
    let began: WorldTime
    var ended: WorldTime?
    let actor: String
    /// The object that the event is about; nil for faults, which concern all objects.
    let subject: String?
    let text: String
    var outcome: String?

    var line: String {
      let end = self.ended.map { " to \($0)" } ?? ", not ended"
      return "\(self.began)\(end)  \(self.actor): \(self.text)\(self.outcome.map { " → \($0)" } ?? "")"
    }
  }

  struct Violation: Sendable {
    let description: String
    let subject: String?
    let time: WorldTime
  }

  private struct State {
    var events: [Event] = []
    var violations: [Violation] = []
    var hadFullDisk = false
    var pollCount = 0
    var cachedPollCount = 0
    var longUploadCount: Int = 0
  }

  /// How long after a fault its consequences can last: connections time out, and processes start again. This
  /// includes the five seconds for which a change can wait for the lease of a mount that the fault has cut off.
  static let recoveryTime = Duration.seconds(10)

  private let state = Mutex(State())

  func begin(_ text: String, by actor: String, on subject: String?, at time: WorldTime = .now) -> EventID {
    self.state.withLock { state in
      state.events.append(Event(began: time, actor: actor, subject: subject, text: text))
      return EventID(index: state.events.count - 1)
    }
  }

  func end(_ id: EventID, _ outcome: String? = nil) {
    self.state.withLock { state in
      state.events[id.index].ended = .now
      state.events[id.index].outcome = outcome
    }
  }

  /// How long an event took; nil if it has not ended.
  func duration(of id: EventID) -> Duration? {
    self.state.withLock { state in state.events[id.index].ended.map { $0 - state.events[id.index].began } }
  }

  /// Whether a fault can explain an error of this event.
  func hasFault(during id: EventID) -> Bool {
    self.state.withLock { state in
      let began = state.events[id.index].began
      return state.events.contains { $0.subject == nil && ($0.ended ?? .now) + Self.recoveryTime >= began }
    }
  }

  /// Counts a read of ``LeaseWork``. Such reads are not operations.
  func notePoll(isCached: Bool) {
    self.state.withLock { state in
      state.pollCount += 1
      if isCached { state.cachedPollCount += 1 }
    }
  }

  var pollCounts: (all: Int, cached: Int) { self.state.withLock { ($0.pollCount, $0.cachedPollCount) } }

  func noteLongUpload() { self.state.withLock { $0.longUploadCount += 1 } }

  var longUploadCount: Int { self.state.withLock { $0.longUploadCount } }

  func noteFullDisk() { self.state.withLock { $0.hadFullDisk = true } }

  /// Whether a disk was full. The cluster may then delete files in the trash, and need not keep replaced files.
  var hadFullDisk: Bool { self.state.withLock { $0.hadFullDisk } }

  /// Notes a violated expectation.
  ///
  /// - Parameter event: the last event that it concerns; nil for the present.
  func report(_ violation: String, on subject: String?, after event: EventID? = nil) {
    self.state.withLock { state in
      let time = event.flatMap { state.events[$0.index].ended } ?? .now
      state.violations.append(Violation(description: violation, subject: subject, time: time))
    }
  }

  /// Waits until something has happened, and reports if that takes too long.
  func expect(_ what: String, within timeout: Duration, _ hasHappened: () async throws -> Bool) async {
    let deadline = WorldTime.now + timeout
    var problem = "it has not happened"
    while WorldTime.now < deadline {
      do { if try await hasHappened() { return } } catch { problem = "\(error)" }
      await WorldTime.pass(.milliseconds(100))
    }
    self.report("expected within \(timeout): \(what); \(problem)", on: nil)
  }

  var violations: [Violation] { self.state.withLock { $0.violations } }
  var operationCount: Int { self.state.withLock { $0.events.count { $0.subject != nil } } }
  var faultCount: Int { self.state.withLock { $0.events.count { $0.subject == nil } } }

  /// The events about an object, and all faults, in the order in which they began.
  ///
  /// - Parameters:
  ///   - subject: nil for the events about all objects.
  ///   - end: when the last of these events began; nil for the end of the world.
  func lines(about subject: String?, until end: WorldTime? = nil) -> [String] {
    self.state.withLock { state in
      state.events.filter { event in
        (subject == nil || event.subject == nil || event.subject == subject) && end.map { event.began <= $0 } ?? true
      }.map(\.line)
    }
  }

  /// The operations that have not ended.
  var pendingLines: [String] {
    self.state.withLock { $0.events.filter { $0.ended == nil && $0.subject != nil }.map(\.line) }
  }
}
