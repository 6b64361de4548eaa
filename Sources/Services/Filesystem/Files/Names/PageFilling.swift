// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Transport

/// Fills a page of a large directory, whose files and trash items are mixed in the order of their hashes. One step
/// reads a limited part of the directory, so it may find only names that the listing leaves out.
package struct PageFilling: Sendable {
  typealias Entries = (entries: [DirectoryEntry], next: DirectoryCursor?)

  /// The time for a call without a deadline.
  private static let defaultDuration: Duration = .seconds(10)

  /// No step begins after this time.
  private let end: ContinuousClock.Instant

  /// - Parameter deadline: the call's. A quarter of the time is left to describe and send the entries, so that the
  ///   caller gets a cursor instead of an error.
  init(deadline: ContinuousClock.Instant?) {
    let now: ContinuousClock.Instant = ContinuousClock.now
    let duration: Duration = deadline.map { now.duration(to: $0) / 4 * 3 } ?? Self.defaultDuration
    self.end = now + duration
  }

  /// Adds entries until the page has `count`, the directory ends, or the time is up.
  ///
  /// Each step takes a turn, and reads the newest version, so a busy directory never makes the search start again.
  ///
  /// - Parameter staleCopy: the version to read instead, because the directory's cluster cannot be reached.
  func complete(
    _ first: Entries, to count: Int, inTrash: Bool, of directory: InodeState, staleCopy: InodeState.VerifiedVersion?,
    turns: ReadTurns?, in core: Filesystem
  ) async throws(FilesystemError) -> Entries {
    var page: Entries = first
    while page.entries.count < count, let cursor = page.next, ContinuousClock.now < self.end {
      try await WalkStep.begin()
      let turn: ReadStep.Turn? = try await turns?.next(reading: CollectionOfOne(directory.fileID))
      defer { turn?.end() }
      let missingCount: Int = count - page.entries.count
      func step(_ known: InodeState.VerifiedVersion) async throws(FilesystemError) -> Entries? {
        // In another format, the cursor would lead to the beginning.
        guard case .tree? = known.directory else { return nil }
        return try await core.page(of: directory, known, from: cursor, count: missingCount) { $0.isInTrash == inTrash }
      }
      let found: Entries?
      if let staleCopy {
        found = try await step(staleCopy)
      } else {
        found = try await core.readingNewestDirectory(directory, step) ?? nil
      }
      guard let found else { break }
      page.entries += found.entries
      page.next = found.next
    }
    return page
  }
}
