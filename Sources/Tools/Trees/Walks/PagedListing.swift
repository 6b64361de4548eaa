// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Lists directories, with one page in memory at a time.
struct PagedListing: Sendable {
  let client: Client
  private let deadline: ContinuousClock.Instant?
  private let includesInfo: Bool

  init(_ client: Client, within limit: Duration? = nil, includesInfo: Bool = true) {
    (self.client, self.deadline, self.includesInfo) = (client, limit.map { .now + $0 }, includesInfo)
  }

  /// Passes the entries of a directory, or of its trash, to `body`.
  ///
  /// - Throws: if entries may be missing, also after the deadline.
  func forEachPage(of directory: String, inTrash: Bool, _ body: ([DirectoryEntry]) async throws -> Void) async throws {
    var cursor: [UInt8]?
    var isStale: Bool = false
    repeat {
      try Task.checkCancellation()
      if let deadline, deadline <= .now {
        throw BlocktreeError(code: .deadlineExceeded, message: "The listing did not end in time.")
      }
      let page: DirectoryPage =
        inTrash
        ? try await self.client.trashPage(of: directory, from: cursor, includesInfo: self.includesInfo)
        : try await self.client.listPage(directory, from: cursor, includesInfo: self.includesInfo)
      try await body(page.entries)
      (cursor, isStale) = (page.nextCursor, isStale || page.isStale)
    } while cursor != nil
    if isStale { throw BlocktreeError.staleListing }
  }
}
