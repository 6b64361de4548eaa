// SPDX-License-Identifier: Apache-2.0

/// The meaning of a failed read for a listing, copy or search.
package enum LookupFailure: Hashable, Sendable {
  /// The path leads to no file. A result without it is complete.
  case absent
  /// The caller may not look at the file.
  case closed
  /// The file may exist, but could not be read. A result without it must not count as a success.
  case unknown

  package init(_ error: any Error) {
    let error: BlocktreeError? = error as? BlocktreeError
    self =
      switch error?.reason {
      case .notFound, .notDirectory, .loop: .absent
      case .permissionDenied, .noKey: .closed
      default: .unknown
      }
  }
}

extension BlocktreeError {
  /// A directory was listed from a cached copy; see ``FileInfo/isStale``.
  package static let staleListing: BlocktreeError = BlocktreeError(
    code: .aborted, message: "Names may be missing, because the parent cluster cannot be reached.", retry: .later)

  /// A listing leaves out names; see ``DirectoryPage/isFiltered``.
  package static let filteredListing: BlocktreeError = BlocktreeError(
    code: .permissionDenied, reason: .permissionDenied,
    message: "You may only traverse this directory, so names may be hidden from you.")
}
