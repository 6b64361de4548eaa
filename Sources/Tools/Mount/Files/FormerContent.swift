// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// The content of a file that a program has emptied, to write it again. It is stored again if there is no space for the
/// new content. Otherwise, a failed `cp` would destroy both.
final class FormerContent: Sendable {
  struct Content: Sendable {
    let bytes: [UInt8]
    let modified: Timestamp
  }

  private struct State {
    var content: Content?
    /// Nil unless there was no space for bytes that the program has written, or the file could not be emptied.
    var refusal: (any Error)?
    /// The length of the first awaited write for which there was no space, since the file was last emptied.
    var refusedByteCount: Int?
    /// Nil if no content was kept.
    var emptiedAt: ContinuousClock.Instant?
    /// The file after the latest change through this opening.
    var lastChange: FileInfo?
    var hasWrites: Bool = false
    var isRestored: Bool = false
  }

  private let state: Mutex<State> = Mutex(State())
  private let memoryUsage: MemoryUsage

  init(_ memoryUsage: MemoryUsage) { self.memoryUsage = memoryUsage }

  var wasRefused: Bool { self.state.withLock { $0.refusal != nil } }
  var wasKept: Bool { self.state.withLock { $0.emptiedAt != nil } }

  /// Whether the file has no bytes from this opening, so that emptying it begins a save.
  var isBeforeSave: Bool { self.state.withLock { $0.isRestored || !$0.hasWrites && $0.emptiedAt == nil } }

  /// - Parameter content: nil if the former content needs no protection, or cannot get it.
  func beginSave(keeping content: Content?) {
    _ = self.take()
    self.memoryUsage.add(content?.bytes.count ?? 0)
    self.state.withLock { $0 = State(content: content, emptiedAt: content == nil ? nil : ContinuousClock.now) }
  }

  /// Fails all writes until the next save begins. A program that ignores the error would mix two contents.
  func refuseSave(_ error: any Error) {
    _ = self.take()
    self.state.withLock { $0 = State(refusal: error, emptiedAt: ContinuousClock.now, isRestored: true) }
  }

  deinit { _ = self.take() }

  /// Throws if a write would go into the former content.
  func requireWritable() throws {
    if let refusal = self.state.withLock({ $0.isRestored ? $0.refusal : nil }) { throw refusal }
  }

  /// Stores new content with the given function, and notes whether there was space for it.
  func recordingResult(of write: PendingWrite, _ store: () async throws -> FileInfo) async throws {
    let wasRefused: Bool = self.state.withLock { state in
      state.hasWrites = true
      return state.refusal != nil
    }
    try self.requireWritable()
    if write.isAwaited { try self.requireRetry(byteCount: write.bytes.count) }
    do { self.recordChange(try await store()) } catch {
      if let error = error as? BlocktreeError, [.limitReached, .noSpace].contains(error.reason) {
        self.state.withLock { state in
          state.refusal = error
          if write.isAwaited, state.refusedByteCount == nil { state.refusedByteCount = write.bytes.count }
        }
      }
      throw error
    }
    // The program has continued after the error, so its content counts.
    if wasRefused { _ = self.take() }
  }

  /// Throws if a write is too short to be a retry of a refused one. A program that gives up often still flushes a few
  /// bytes. These may fit, and must not make the failed save count.
  private func requireRetry(byteCount: Int) throws {
    let refusal: (any Error)? = self.state.withLock { state -> (any Error)? in
      guard state.content != nil, let refused = state.refusedByteCount, byteCount < refused else { return nil }
      return state.refusal
    }
    if let refusal { throw refusal }
  }

  func recordChange(_ info: FileInfo) {
    if info.size == 0 { self.state.withLock { $0.refusedByteCount = nil } }
    // Answers can arrive out of order.
    self.state.withLock { if info.version >= $0.lastChange?.version ?? 0 { $0.lastChange = info } }
  }

  /// Whether the file has no content that was stored after this opening's last change.
  func mayOverwrite(_ present: FileInfo) -> Bool {
    present.size == 0 || self.state.withLock { $0.lastChange?.hasSameBytes(as: present) ?? false }
  }

  /// Returns the content, once, if there was no space for the new one.
  func takeIfSpaceIsLacking() -> Content? {
    guard self.wasRefused, let content = self.take() else { return nil }
    self.state.withLock { $0.isRestored = true }
    return content
  }

  /// Drops the content some time after the file was emptied. A file that is written for longer, such as a log, may be
  /// worth more than the former content, even if it is incomplete.
  func dropIfOld() {
    guard let emptiedAt = self.state.withLock({ $0.emptiedAt }) else { return }
    if ContinuousClock.now - emptiedAt > MountLimits.formerContentKeptTime { _ = self.take() }
  }

  private func take() -> Content? {
    let content: Content? = self.state.withLock { state in
      defer { state.content = nil }
      return state.content
    }
    self.memoryUsage.add(-(content?.bytes.count ?? 0))
    return content
  }
}
