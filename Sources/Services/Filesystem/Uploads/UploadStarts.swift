// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Transport
internal import Trust

private import struct Synchronization.Atomic

/// Pauses and resumes the streams of uploads, as an ``UploadStartQueue`` decides.
struct UploadStarts: Sendable {
  final class State: Sendable {
    fileprivate let schedule: Mutex<Schedule> = Mutex(Schedule())
  }

  fileprivate struct Schedule {
    var queue: UploadStartQueue<RequestFlow> = UploadStartQueue()
    var hasTimer: Bool = false
  }

  /// How often to look for expired slots while uploads wait.
  private static let checkInterval: Duration = .milliseconds(50)

  let counts: OverloadCounts
  let state: State

  /// Returns when the upload may start. The caller must call ``end(_:)`` in any case.
  ///
  /// - Throws: if the call ends first.
  func waitForTurn(_ upload: RequestFlow, of principal: TreePath) async throws {
    if self.update({ $0.queue.add(upload, of: principal) }).contains(upload) { return }
    do { try await upload.pause() } catch {
      self.counts.droppedChanges.add(1, ordering: .relaxed)
      throw error
    }
    self.update { $0.queue.stopWaiting(upload) }
  }

  /// See ``UploadStartQueue/noteIdle(_:since:)``.
  func noteIdle(_ upload: RequestFlow, since start: ContinuousClock.Instant?) {
    self.state.schedule.withLock { $0.queue.noteIdle(upload, since: start) }
  }

  func end(_ upload: RequestFlow) { self.update { $0.queue.remove(upload) } }

  /// Changes the schedule, then resumes and returns the uploads whose turn has come.
  @discardableResult
  private func update(_ change: (inout Schedule) -> Void) -> [RequestFlow] {
    let (starts, needsTimer): ([RequestFlow], Bool) = self.state.schedule.withLock { schedule in
      change(&schedule)
      let starts: [RequestFlow] = schedule.queue.takeStarts(at: .now)
      let waitingCount: Int = schedule.queue.waitingCount
      self.counts.waitingUploads.store(waitingCount, ordering: .relaxed)
      return (starts, waitingCount > 0 && !exchange(&schedule.hasTimer, with: true))
    }
    for upload in starts { upload.resume() }
    if needsTimer {
      Task.detached {
        try? await Task.sleep(for: Self.checkInterval)
        self.update { $0.hasTimer = false }
      }
    }
    return starts
  }
}
