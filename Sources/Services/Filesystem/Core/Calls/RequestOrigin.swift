// SPDX-License-Identifier: Apache-2.0

/// The program that a mount or a WebDAV server acts for.
struct RequestOrigin: Sendable {
  /// Nil if it is unknown.
  var process: UInt64?
  /// The token of the displaced content, if the mount has written all of it. Otherwise empty.
  var ownContentToken: String = ""
}
