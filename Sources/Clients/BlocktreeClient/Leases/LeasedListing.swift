// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf
package import Trust

/// The first page of a directory, with descriptions, and its lease.
package struct LeasedListing: Sendable {
  /// The way from the requested directory; empty for that one.
  package var names: [PathComponent]
  package var page: DirectoryPage
  package var grant: LeaseGrant?

  package init(names: [PathComponent], page: DirectoryPage, grant: LeaseGrant?) {
    (self.names, self.page, self.grant) = (names, page, grant)
  }

  init(_ message: Blocktree_V1_ListResponse) throws {
    self.init(
      names: [], page: try DirectoryPage(message), grant: message.hasLease ? try LeaseGrant(message.lease) : nil)
  }

  init(_ message: Blocktree_V1_ListingAhead) throws {
    guard let names = try? message.names.map({ try PathComponent($0) }), !names.isEmpty else {
      throw BlocktreeError.malformedAnswer("names")
    }
    let page: DirectoryPage = try DirectoryPage(Blocktree_V1_ListResponse.with { $0.entries = message.entries })
    self.init(names: names, page: page, grant: try LeaseGrant(message.lease))
  }
}

/// Limits all listings of one call together. A process gives at most 256 directories, 4,096 entries and 1 MiB.
package struct TreeListingLimits: Hashable, Sendable {
  package var directoryCount: Int
  package var entryCount: Int
  /// Does not shorten the page of the requested directory.
  package var byteCount: Int

  package init(directoryCount: Int, entryCount: Int, byteCount: Int) {
    (self.directoryCount, self.entryCount, self.byteCount) = (directoryCount, entryCount, byteCount)
  }
}
