// SPDX-License-Identifier: Apache-2.0

private import Support

/// Keeps the client's open files open: renews their leases regularly, with one call for many files of a process. Tells
/// a file that it is lost if its lease was not renewed in time.
final class FileLeaseRenewer: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct OpenFilesState {
    /// Open files by process.
    var files: [String: [ObjectIdentifier: OpenFile]] = [:]
    /// Time of the next check; nil while no file is open.
    var nextCheck: Instant?
    var isOver = false
  }

  private let state = Mutex(OpenFilesState())
  private let checkTimes: AsyncStream<Instant>
  private let checkTimesContinuation: AsyncStream<Instant>.Continuation

  /// The maximum number of files in one call; see `KeepFilesRequest`.
  private static let filesPerCallMax = 1_024

  init() {
    // The stream needs no buffer limit: a check time is added only if it is earlier than the next scheduled check.
    (self.checkTimes, self.checkTimesContinuation) = AsyncStream.makeStream(of: Instant.self)
  }

  /// Renews leases until the task is cancelled. Files that are still open then are lost.
  func run() async {
    await withDiscardingTaskGroup { group in
      for await moment in self.checkTimes {
        group.addTask {
          guard (try? await Task.sleep(until: moment, clock: .continuous)) != nil else { return }
          await self.checkLeases(moment)
        }
      }
    }
    let files = self.state.withLock { state in
      state.isOver = true
      defer { state.files = [:] }
      return state.files.values.flatMap(\.values)
    }
    for file in files { file.markLost(all: true) }
  }

  func add(_ file: OpenFile) {
    let isOver = self.state.withLock { state in
      if !state.isOver { state.files[file.process, default: [:]][ObjectIdentifier(file)] = file }
      return state.isOver
    }
    if isOver { file.markLost(all: true) } else { self.scheduleCheck(at: file.nextLeaseCheck) }
  }

  func remove(_ file: OpenFile) {
    self.state.withLock { state in
      state.files[file.process]?[ObjectIdentifier(file)] = nil
      if state.files[file.process]?.isEmpty ?? false { state.files[file.process] = nil }
    }
  }

  /// Schedules a check for this time, unless one is scheduled earlier.
  private func scheduleCheck(at moment: Instant) {
    let isNext = self.state.withLock { state in
      guard state.nextCheck.map({ moment < $0 }) ?? true else { return false }
      state.nextCheck = moment
      return true
    }
    if isNext { self.checkTimesContinuation.yield(moment) }
  }

  /// Drops lost files, and renews the leases that are due.
  ///
  /// - Parameter moment: the scheduled time. Clocks may wake a task slightly before it.
  private func checkLeases(_ moment: Instant) async {
    let now = max(.now, moment)
    let (lost, due, next) = self.state.withLock { state -> ([OpenFile], [[OpenFile]], Instant?) in
      // Do nothing if another check has already run, or is scheduled for later.
      guard let next = state.nextCheck, next <= now else { return ([], [], nil) }
      state.nextCheck = nil
      let files = state.files.values
      let lost = files.flatMap { $0.values.filter { $0.isLeaseExpired(now) } }
      let due = files.flatMap { Self.due(Array($0.values), now) }
      return (lost, due, files.flatMap { $0.values.filter { !$0.isLeaseExpired(now) }.map(\.nextLeaseCheck) }.min())
    }
    for file in lost {
      self.remove(file)
      file.markLost(all: true)
    }
    // Schedule the next check before waiting for answers: leases also end while an answer is late.
    if let next { self.scheduleCheck(at: next) }
    await withDiscardingTaskGroup { group in
      for files in due { group.addTask { await self.renewLeases(files) } }
    }
  }

  /// Selects the files of one process to renew now, split into calls. If one file is due, files that would be due soon
  /// are renewed with it.
  private static func due(_ files: [OpenFile], _ now: Instant) -> [[OpenFile]] {
    guard files.contains(where: { $0.isRenewalDue(now) }) else { return [] }
    let due = files.filter { $0.beginRenewal(now) }
    return stride(from: 0, to: due.count, by: self.filesPerCallMax).map {
      Array(due[$0..<min($0 + self.filesPerCallMax, due.count)])
    }
  }

  private func renewLeases(_ files: [OpenFile]) async {
    guard let first = files.first else { return }
    let asked = Instant.now
    let kept = await first.requestRenewalResults(files.map(\.address))
    for (index, file) in files.enumerated() {
      // Leases without an answer are renewed again later.
      file.endRenewal(index < kept.count ? kept[index] : nil, askedAt: asked)
      if file.isOver { self.remove(file) }
    }
    if let next = files.map(\.nextLeaseCheck).min() { self.scheduleCheck(at: next) }
  }
}
