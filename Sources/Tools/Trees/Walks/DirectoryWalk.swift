// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Visits directories of the domain, several at a time. A directory that fails costs only its own part of the result.
package struct DirectoryWalk: Sendable {
  package let client: Client
  package let top: RemotePath
  /// Gets each path that is missing from the result, or only partly in it.
  package let reportGap: @Sendable (RemotePath, BlocktreeError) -> Void

  package init(
    from top: RemotePath, _ client: Client, reportGap: @escaping @Sendable (RemotePath, BlocktreeError) -> Void
  ) {
    (self.client, self.top, self.reportGap) = (client, top, reportGap)
  }

  /// Passes all entries below the top to `body`, a page at a time, with their directory. Follows no symbolic links.
  package func forEachPage(
    includesInfo: Bool, _ body: @escaping @Sendable (RemotePath, [DirectoryEntry]) throws -> Void
  ) async throws {
    let listing: PagedListing = PagedListing(self.client, includesInfo: includesInfo)
    try await self.run(from: [(self.top, ())]) { directory, _, below in
      try await listing.forEachPage(of: directory.text, inTrash: false) { entries in
        below += entries.filter { $0.type == .directory }.map { (directory.appending($0.name), ()) }
        try body(directory, entries)
      }
    }
  }

  /// - Parameter visit: adds the directories to visit next. They count even if it throws.
  /// - Throws: if not even the top can be reached. Otherwise each directory would wait for its own timeout.
  func run<Context: Sendable>(
    from starts: [(RemotePath, Context)], taskCountMax: Int = 16,
    visit: @escaping @Sendable (RemotePath, Context, inout [(RemotePath, Context)]) async throws -> Void
  ) async throws {
    _ = try await TreeWalk.run(from: nil, directoryCountMax: .max, taskCountMax: taskCountMax) {
      (next: (RemotePath, Context)?) async throws -> (Void, [(RemotePath, Context)?]) in
      guard let (directory, context) = next else { return ((), starts.map { $0 }) }
      var below: [(RemotePath, Context)] = []
      try await self.reportingGap(at: directory) { try await visit(directory, context, &below) }
      return ((), below.map { $0 })
    }
  }

  /// Reports an error of `body` as a gap, unless the walk cannot continue.
  package func reportingGap(at path: RemotePath, _ body: () async throws -> Void) async throws {
    do { try await body() } catch let error as BlocktreeError {
      try Task.checkCancellation()
      if OutageWatch.isOutage(error), await !OutageWatch.canReach(anyOf: [self.top], self.client) {
        throw PathFailure(path: path.text, error: error)
      }
      self.reportGap(path, error)
    }
  }
}

extension DirectoryEntry {
  /// The description from a listing.
  ///
  /// - Throws: the reason why it is missing.
  func requireInfo() throws(BlocktreeError) -> FileInfo {
    switch self.listedInfo {
    case .known(let info): return info
    case .withheld: throw BlocktreeError(code: .permissionDenied, reason: .permissionDenied, message: "It is private.")
    case .damaged: throw BlocktreeError(code: .dataLoss, message: "The stored data is damaged.")
    case .unavailable: throw BlocktreeError(code: .aborted, message: "This cannot be read now.")
    }
  }
}
