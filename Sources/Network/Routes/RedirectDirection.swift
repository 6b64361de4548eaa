// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The direction of a redirect, relative to the path of a search.
///
/// Redirects come from other machines, which may be wrong, outdated or malicious. So a search follows a redirect only
/// in one of these two directions, and at most ``redirectCountMax`` in all. Upwards ends at the root, and downwards at
/// the path. The search itself decides when it may change direction.
package enum RedirectDirection: Hashable, Sendable {
  /// To a directory above the one whose processes redirect.
  case upwards
  /// To a directory at or above the path. If the redirecting directory is also at or above the path, the new one is
  /// deeper.
  case downwards

  /// The maximum number of redirects that one search follows.
  package static let redirectCountMax = 64

  /// Returns nil when the redirect makes no progress: it leads aside, past the path, or back to its origin.
  ///
  /// - Parameters:
  ///   - origin: the directory whose processes redirect.
  ///   - directory: the directory whose processes they name.
  ///   - path: the path of the search.
  package init?(from origin: TreePath, to directory: TreePath, towards path: TreePath) {
    if directory.isAncestor(of: origin) {
      self = .upwards
    } else if directory.isSameOrAncestor(of: path),
      !origin.isSameOrAncestor(of: path) || origin.isAncestor(of: directory)
    {
      self = .downwards
    } else {
      return nil
    }
  }
}
