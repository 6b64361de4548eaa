// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Lists directories until a deadline, with one page in memory at a time.
struct TimedListing: Sendable {
  let client: Client
  private let deadline: ContinuousClock.Instant

  init(_ client: Client, within limit: Duration) { (self.client, self.deadline) = (client, .now + limit) }

  /// Passes the entries of a directory, or of its trash, to `body`, with their descriptions.
  ///
  /// - Throws: if entries may be missing, also after the deadline.
  func forEachPage(of directory: String, inTrash: Bool, _ body: ([DirectoryEntry]) async throws -> Void) async throws {
    var cursor: [UInt8]?
    var isStale: Bool = false
    repeat {
      try Task.checkCancellation()
      guard .now < self.deadline else {
        throw BlocktreeError(code: .deadlineExceeded, message: "The listing did not end in time.")
      }
      let page: DirectoryPage =
        inTrash
        ? try await self.client.trashPage(of: directory, from: cursor, includesInfo: true)
        : try await self.client.listPage(directory, from: cursor, includesInfo: true)
      try await body(page.entries)
      (cursor, isStale) = (page.nextCursor, isStale || page.isStale)
    } while cursor != nil
    if isStale { throw BlocktreeError.staleListing }
  }
}
