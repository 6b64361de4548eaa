// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Transport
internal import Trust

/// Lists a directory and some below it, and leases them together. Each is read as if the caller had asked for it.
struct TreeListings: Sendable {
  struct Listing: Sendable {
    /// The way from the requested directory.
    let names: [PathComponent]
    let page: Listings.Page
    var grant: LeaseGrant?
  }

  let listings: Listings
  let turns: ReadTurns

  /// - Parameter count: the most entries of the requested directory.
  /// - Returns: its first page; and whole, leased listings of directories below, parents first.
  func list(
    _ directory: FileReference, count: Int, guessing guesses: ListingGuesses, lease: LeaseRequest,
    filling: PageFilling, for caller: CallerIdentity
  ) async throws(FilesystemError) -> (requested: Listing, ahead: [Listing]) {
    let first: Listings.Page = try await self.listings.page(
      of: directory, count: count, lease: lease, turns: self.turns, filling: filling, for: caller)
    var found: [Listing] = [Listing(names: [], page: first)]
    guard first.leasedRead != nil, let keeper = self.listings.core.role.leases else { return (found[0], []) }
    var guesses: ListingGuesses = guesses
    guesses.begin(with: first.entries)
    while keeper.hasTimeForGuess(lease.ticket), !Task.isCancelled, let guess = guesses.next() {
      // Many small directories are expensive, too.
      try await self.turns.next(reading: []).end()
      let path: TreePath = TreePath(found: directory.path.components + guess.names)
      // The caller gets the error of a directory when it asks for that one.
      let page: Listings.Page? = try? await self.listings.page(
        of: FileReference(path, .init(guess.directory)), count: min(guesses.entryCount, Listings.pageEntryCountMax),
        onlyIfLast: true, lease: lease, turns: self.turns, for: caller)
      try self.turns.requireWanted()
      guard let page, page.next.isEmpty, let read = page.leasedRead,
        keeper.welcomesGuess(of: read, files: page.entries.filter { $0.type != .directory }.map(\.fileID)),
        guesses.accept(page.entries, of: guess)
      else { continue }
      found.append(Listing(names: guess.names, page: page))
    }
    let grants: [LeaseGrant?] = await keeper.grant(found.compactMap(\.page.leasedRead), waits: lease.waits)
    for (index, grant) in zip(found.indices, grants) { found[index].grant = grant }
    return (found[0], found.dropFirst().filter { $0.grant != nil })
  }
}
