// SPDX-License-Identifier: Apache-2.0

internal import Pacing

/// Limits on the work that a copy has in flight. They bound its memory and its descriptors.
enum CopyLimits {
  /// Larger files get a stream, and a descriptor, of their own.
  static let smallFileByteCountMax: Int = 256 << 10
  static let streamCountMax: Int = 16
  /// As many files as a process stores with one commit.
  static let batchFileCountMax: Int = 64
  static let batchByteCountMax: UInt64 = 1 << 20
  static let batchCountMax: Int = 4
}

/// Runs the transfers of a copy: small files in batches, and other files singly.
///
/// A batch needs one switch to a thread that may block, and its requests reach the process together.
struct CopyJobs<SmallFile: Sendable> {
  /// A task returns the number of its batch; nil for a single file.
  typealias Group = ThrowingTaskGroup<Int?, any Error>

  private let copyBatch: @Sendable ([SmallFile]) async throws -> Void
  /// Sizes the batches of an upload, behind which other writers wait in the log; nil for a download.
  private let pacer: Pacer?
  private var batch: [SmallFile] = []
  private var batchByteCount: UInt64 = 0
  private var batchNumber: Int = 0
  private var runningBatches: Set<Int> = []
  private var streamCount: Int = 0

  init(isUpload: Bool = false, copyBatch: @escaping @Sendable ([SmallFile]) async throws -> Void) {
    self.pacer = isUpload ? Pacer() : nil
    self.copyBatch = copyBatch
  }

  mutating func add(_ file: SmallFile, byteCount: UInt64, to group: inout Group) async throws {
    let limit: UInt64 = min(CopyLimits.batchByteCountMax, UInt64(self.pacer?.windowByteCount ?? .max))
    if self.batchByteCount + byteCount > limit { try await self.startBatch(in: &group) }
    self.batch.append(file)
    self.batchByteCount += byteCount
    if self.batch.count == CopyLimits.batchFileCountMax { try await self.startBatch(in: &group) }
  }

  mutating func add(to group: inout Group, _ copyFile: @escaping @Sendable () async throws -> Void) async throws {
    while self.streamCount >= CopyLimits.streamCountMax, try await self.waitForOne(in: &group) {}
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
    // Wait for the oldest batch: a process cannot recognize a retry that a thousand operations have overtaken.
    let oldest: Int = self.batchNumber - CopyLimits.batchCountMax
    while self.runningBatches.contains(oldest), try await self.waitForOne(in: &group) {}
    let transfer: Pacer.Transfer? = await self.pacer?.beginInTurn(Int(clamping: self.batchByteCount))
    group.addTask { [copyBatch, batch, batchNumber, pacer] in
      var wasDelivered: Bool = false
      defer { if let transfer { pacer?.end(transfer, wasDelivered: wasDelivered) } }
      try await copyBatch(batch)
      wasDelivered = true
      return batchNumber
    }
    self.runningBatches.insert(self.batchNumber)
    self.batchNumber += 1
    (self.batch, self.batchByteCount) = ([], 0)
  }

  /// Returns false if no task is running.
  private mutating func waitForOne(in group: inout Group) async throws -> Bool {
    guard let ended = try await group.next() else { return false }
    if let number = ended { self.runningBatches.remove(number) } else { self.streamCount -= 1 }
    return true
  }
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
