// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Decides whether a version of a file is whole, or only a step of a program that is still writing.
///
/// The mount knows when its own programs close a file. A file that is written elsewhere counts as whole when it has not
/// changed for a while.
final class WriteCompletion: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct State {
    /// For each opening for writing in this mount, the version that it began with.
    var writers: [FileID: [UInt64]] = [:]
    var closedAt: [FileID: Instant] = [:]
    var firstSeen: [FileID: (version: UInt64, at: Instant)] = [:]
  }

  static let quietTime: Duration = .seconds(2)
  /// A program can empty a file long before it has anything to write.
  private static let quietTimeOfEmptiedFile: Duration = .seconds(10)
  /// A version of this age is whole, even if the clocks differ somewhat.
  private static let certainAgeSeconds: Int64 = 60
  private static let closedFilesMax: Int = 4_096

  private let state: Mutex<State> = Mutex(State())

  func opened(_ info: FileInfo) { self.state.withLock { $0.writers[info.id, default: []].append(info.version) } }

  /// - Parameters:
  ///   - info: as given to ``opened(_:)``.
  ///   - now: nil if the opening was lost, so that the program may not have finished.
  func closed(_ info: FileInfo, at now: Instant?) {
    self.state.withLock { state in
      guard var versions = state.writers[info.id], let index = versions.firstIndex(of: info.version) else { return }
      versions.remove(at: index)
      state.writers[info.id] = versions.isEmpty ? nil : versions
      if state.closedAt.count >= Self.closedFilesMax { state.closedAt = [:] }
      state.closedAt[info.id] = now
    }
  }

  /// Whether a program of this mount has changed the file, and has not closed it yet.
  func isBeingWritten(_ info: FileInfo) -> Bool {
    self.state.withLock { $0.writers[info.id] ?? [] }.contains { $0 != info.version || info.size == 0 }
  }

  /// - Parameter replacesCopy: whether the copy has other content under the file's name.
  func isWhole(_ info: FileInfo, replacesCopy: Bool, at now: Instant = .now) -> Bool {
    if self.isBeingWritten(info) { return false }
    if info.changed.seconds < Timestamp.now.seconds - Self.certainAgeSeconds { return true }
    return self.state.withLock { state in
      let wasClosed = state.closedAt[info.id].map { now - $0 < Self.quietTime } ?? false
      // Only an upload gives the first version content.
      if info.size > 0, wasClosed || info.version == 1 { return true }
      let since = state.firstSeen[info.id].flatMap { $0.version == info.version ? $0.at : nil } ?? now
      state.firstSeen[info.id] = (info.version, since)
      return now - since >= (info.size == 0 && replacesCopy ? Self.quietTimeOfEmptiedFile : Self.quietTime)
    }
  }

  /// Returns when a version that was not whole is worth another check, or when the task is cancelled.
  func wait(for info: FileInfo) async {
    if !self.isBeingWritten(info) { try? await Task.sleep(for: Self.quietTime) }
    while self.isBeingWritten(info), (try? await Task.sleep(for: .milliseconds(100))) != nil {}
  }

  /// Call this when a file no longer waits to be copied.
  func forget(_ file: FileID) { self.state.withLock { $0.firstSeen[file] = nil } }
}
