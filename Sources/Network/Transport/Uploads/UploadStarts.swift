// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// Resumes the paused streams of a server's uploads, as an ``UploadStartQueue`` decides. Handlers use ``UploadTurn``.
package final class UploadStarts: Sendable {
  private struct Schedule {
    var queue: UploadStartQueue<RequestFlow> = UploadStartQueue()
    var hasTimer: Bool = false
    var droppedCount: Int = 0
  }

  private let schedule: Mutex<Schedule> = Mutex(Schedule())

  package init() {}

  package var waitingCount: Int { self.schedule.withLock { $0.queue.waitingCount } }

  /// The number of uploads whose calls have ended while they waited.
  package var droppedCount: Int { self.schedule.withLock { $0.droppedCount } }

  /// Starts an upload that needs no credit yet, if slots are plentiful. Returns whether it has started.
  func startEarly(_ upload: RequestFlow, of principal: TreePath) -> Bool {
    guard self.schedule.withLock({ $0.queue.startEarly(upload, of: principal, at: .now) }) else { return false }
    upload.resume()
    return true
  }

  /// Returns when a paused upload may continue. The caller must call ``end(_:)`` in any case.
  ///
  /// - Throws: if the call ends first.
  func waitForTurn(_ upload: RequestFlow, of principal: TreePath) async throws {
    self.update { $0.queue.add(upload, of: principal) }
    do { try await upload.waitUntilResumed() } catch {
      self.schedule.withLock { $0.droppedCount += 1 }
      throw error
    }
    let arrivals: UploadArrivals = try await upload.arrivals
    self.update { $0.queue.noteStart(upload, after: arrivals) }
  }

  /// - Parameter isIdle: whether the upload waits for its client's next message.
  func note(_ upload: RequestFlow, isIdle: Bool) { self.schedule.withLock { $0.queue.note(upload, isIdle: isIdle) } }

  func end(_ upload: RequestFlow) { self.update { $0.queue.remove(upload) } }

  /// Changes the schedule, then resumes the uploads whose turn has come.
  private func update(_ change: (inout Schedule) -> Void) {
    let (starts, needsTimer): ([RequestFlow], Bool) = self.schedule.withLock { schedule in
      change(&schedule)
      let starts: [RequestFlow] = schedule.queue.takeStarts(at: .now)
      return (starts, schedule.queue.waitingCount > 0 && !exchange(&schedule.hasTimer, with: true))
    }
    for upload in starts { upload.resume() }
    if needsTimer { Task.detached { await self.checkSlotsLater() } }
  }

  private func checkSlotsLater() async {
    try? await Task.sleep(for: UploadStartQueue<RequestFlow>.checkInterval)
    var arrivals: [RequestFlow: UploadArrivals] = [:]
    for upload in self.schedule.withLock({ $0.queue.uploadsWithSlots }) {
      arrivals[upload] = try? await upload.arrivals
    }
    self.update {
      $0.queue.check(arrivals, at: .now)
      $0.hasTimer = false
    }
  }
}
