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

  /// How often to look for expired and stalled slots while uploads wait.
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

  /// - Parameter isIdle: whether the upload waits for its client's next message.
  func note(_ upload: RequestFlow, isIdle: Bool) {
    self.state.schedule.withLock { $0.queue.note(upload, isIdle: isIdle) }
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
    if needsTimer { Task.detached { await self.checkSlotsLater() } }
    return starts
  }

  private func checkSlotsLater() async {
    try? await Task.sleep(for: Self.checkInterval)
    var byteCounts: [RequestFlow: Int] = [:]
    for upload in self.state.schedule.withLock({ $0.queue.uploadsWithSlots }) {
      byteCounts[upload] = try? await upload.receivedByteCount
    }
    self.update {
      $0.queue.noteReceived(byteCounts, at: .now)
      $0.hasTimer = false
    }
  }
}
