// SPDX-License-Identifier: Apache-2.0

internal import FUSE
internal import Trust

/// The calls that read a file, and that the kernel repeats because the file was replaced after its lookup.
///
/// The kernel repeats a call only once, and the file can be replaced again. So the repeated lookup opens the file,
/// which keeps it usable for the rest of that call.
struct RetriedReads<File: Sendable>: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct Retry {
    let path: TreePath
    let expiry: Instant
    var held: (node: FUSENode, file: File)?
  }

  /// The kernel does not say when a call such as `stat` has ended.
  private static var lifetime: Duration { .seconds(5) }
  private static var countMax: Int { 256 }

  private var retriesByThread: [UInt32: Retry] = [:]

  /// Notes that a thread will look up a path again. Returns a file to close.
  ///
  /// - Parameter thread: 0 if unknown; then nothing is noted.
  mutating func begin(_ path: TreePath, by thread: UInt32, at now: Instant) -> File? {
    let former: File? = self.end(by: thread)?.file
    if thread != 0, self.retriesByThread.count < Self.countMax {
      self.retriesByThread[thread] = Retry(path: path, expiry: now + Self.lifetime)
    }
    return former
  }

  func path(retriedBy thread: UInt32) -> TreePath? { self.retriesByThread[thread]?.path }

  /// Keeps the result of a lookup, instead of the previous one. Returns a file to close.
  mutating func hold(_ held: (node: FUSENode, file: File)?, for thread: UInt32) -> File? {
    guard let retry = self.retriesByThread[thread] else { return held?.file }
    self.retriesByThread[thread]?.held = held
    return retry.held?.file
  }

  func file(_ node: FUSENode, heldFor thread: UInt32) -> File? {
    self.retriesByThread[thread]?.held.flatMap { $0.node == node ? $0.file : nil }
  }

  /// The caller must close the file, or use it.
  mutating func end(by thread: UInt32) -> (node: FUSENode, file: File)? {
    self.retriesByThread.removeValue(forKey: thread)?.held
  }

  /// Returns the files to close.
  ///
  /// - Parameter now: nil to end all retries.
  mutating func endExpired(at now: Instant?) -> [File] {
    self.retriesByThread.filter { retry in now.map { retry.value.expiry <= $0 } ?? true }.keys
      .compactMap { self.end(by: $0)?.file }
  }
}
