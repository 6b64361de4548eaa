// SPDX-License-Identifier: Apache-2.0

internal import Pacing

/// Limits on the work that a copy has in flight. They bound its memory and its descriptors.
package enum CopyLimits {
  /// Larger files get a stream, and a descriptor, of their own.
  package static let smallFileByteCountMax: Int = 256 << 10
  static let streamCountMax: Int = 16
  /// As many files as a process stores with one commit.
  static let batchFileCountMax: Int = 64
  static let batchByteCountMax: UInt64 = 1 << 20
  /// The small files since the oldest one in flight. A process cannot recognize a retry that a thousand operations have
  /// overtaken.
  static let runningFileCountMax: Int = 256
}

/// Runs the transfers of a copy: small files in batches, and other files singly.
///
/// A batch needs one switch to a thread that may block, and its requests reach the process together.
struct CopyJobs<SmallFile: Sendable> {
  /// A task returns nil for a single file.
  typealias Group = ThrowingTaskGroup<EndedBatch?, any Error>
  /// Without `sharesStream`, the session stream is full, and each file needs a call of its own.
  typealias CopyBatch = @Sendable ([SmallFile], _ sharesStream: Bool) async throws -> Void

  private struct RunningBatch {
    let byteCount: UInt64
    let runningCount: Int
    let sharesStream: Bool
  }

  private let copyBatch: CopyBatch
  private let streamCountMax: Int
  /// Sizes the batches of an upload, behind which other writers wait in the log; nil for a download.
  private let pacer: Pacer?
  private let retries: SpaceRetries?
  private var addedFileCount: Int = 0
  private var batch: [SmallFile] = []
  private var batchByteCount: UInt64 = 0
  private var window: BatchWindow = BatchWindow()
  private var startedFileCount: Int = 0
  /// By the number of their first file.
  private var runningBatches: [Int: RunningBatch] = [:]
  private var streamCount: Int = 0

  init(
    isUpload: Bool = false, streamCountMax: Int = CopyLimits.streamCountMax, retries: SpaceRetries? = nil,
    copyBatch: @escaping CopyBatch
  ) {
    self.retries = retries
    self.streamCountMax = streamCountMax
    self.pacer = isUpload ? Pacer() : nil
    self.copyBatch = copyBatch
  }

  mutating func add(_ file: SmallFile, byteCount: UInt64, to group: inout Group) async throws {
    let limit: UInt64 = min(CopyLimits.batchByteCountMax, UInt64(self.pacer?.windowByteCount ?? .max))
    if self.batchByteCount + byteCount > limit { try await self.startBatch(in: &group) }
    self.addedFileCount += 1
    self.batch.append(file)
    self.batchByteCount += byteCount
    if self.batch.count == CopyLimits.batchFileCountMax { try await self.startBatch(in: &group) }
  }

  mutating func add(to group: inout Group, _ copyFile: @escaping @Sendable () async throws -> Void) async throws {
    while self.streamCount >= self.streamCountMax, try await self.waitForOne(in: &group) {}
    self.addedFileCount += 1
    self.streamCount += 1
    group.addTask {
      try await copyFile()
      return nil
    }
  }

  /// Returns when all files that were added are copied.
  mutating func waitForAll(in group: inout Group) async throws {
    try await self.startBatch(in: &group)
    while try await self.waitForOne(in: &group) {}
  }

  private mutating func startBatch(in group: inout Group) async throws {
    if self.batch.isEmpty { return }
    while !self.hasRoomForBatch, try await self.waitForOne(in: &group) {}
    let sharesStream: Bool = self.runningBatches.values.count(where: \.sharesStream) < BatchWindow.countMin
    let transfer: Pacer.Transfer? = await self.pacer?.beginInTurn(Int(clamping: self.batchByteCount))
    group.addTask { [copyBatch, batch, startedFileCount, pacer] in
      let start: ContinuousClock.Instant = .now
      var wasDelivered: Bool = false
      defer { if let transfer { pacer?.end(transfer, wasDelivered: wasDelivered) } }
      try await copyBatch(batch, sharesStream)
      wasDelivered = true
      return EndedBatch(firstFile: startedFileCount, time: start.duration(to: .now))
    }
    self.runningBatches[self.startedFileCount] = RunningBatch(
      byteCount: self.batchByteCount, runningCount: self.runningBatches.count + 1, sharesStream: sharesStream)
    self.startedFileCount += self.batch.count
    (self.batch, self.batchByteCount) = ([], 0)
  }

  private var hasRoomForBatch: Bool {
    guard let oldest = self.runningBatches.keys.min() else { return true }
    return self.runningBatches.count < self.window.count
      && self.startedFileCount + self.batch.count - oldest <= CopyLimits.runningFileCountMax
  }

  /// Waits for one task, or for all tasks and the retries if a file lacked space. Returns false if no task is running.
  private mutating func waitForOne(in group: inout Group) async throws -> Bool {
    guard try await self.collectTask(in: &group) else { return false }
    if let retries, !retries.isEmpty {
      while try await self.collectTask(in: &group) {}
      try await retries.run(hadCompetition: self.addedFileCount > 1)
    }
    return true
  }

  private mutating func collectTask(in group: inout Group) async throws -> Bool {
    guard let ended = try await group.next() else { return false }
    if let ended, let batch = self.runningBatches.removeValue(forKey: ended.firstFile) {
      self.window.record(byteCount: batch.byteCount, runningCount: batch.runningCount, time: ended.time)
    } else {
      self.streamCount -= 1
    }
    return true
  }
}

struct EndedBatch: Sendable {
  let firstFile: Int
  let time: Duration
}

extension Array where Element: Sendable {
  /// The elements in consecutive pages of one batch each.
  var pages: some Sequence<[Element]> {
    stride(from: 0, to: self.count, by: CopyLimits.batchFileCountMax).lazy.map {
      Array(self[$0...].prefix(CopyLimits.batchFileCountMax))
    }
  }

  /// Runs `body` for all elements at once, and returns the results in order.
  package func concurrentResults<Value: Sendable>(
    _ body: @escaping @Sendable (Element) async throws -> Value
  ) async -> [Result<Value, any Error>] {
    await withTaskGroup(of: (Int, Result<Value, any Error>).self) { group in
      for (index, element) in self.enumerated() {
        group.addTask {
          do { return (index, .success(try await body(element))) } catch { return (index, .failure(error)) }
        }
      }
      var results = [Result<Value, any Error>](repeating: .failure(CancellationError()), count: self.count)
      for await (index, result) in group { results[index] = result }
      return results
    }
  }
}
