// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Trust

/// A link with which outsiders read a file or folder through `btrpc web --listen`.
package struct WebLink: Hashable, Sendable {
  package let id: String
  package let path: String
  package let isDirectory: Bool
  /// The path of the person who made the link.
  package let maker: String
  package let created: Timestamp
  package let expires: Timestamp
  package let hasPassword: Bool
  /// False if the target is gone, or if the maker may not read it now.
  package let isUsable: Bool
  package let mayWithdraw: Bool

  init(_ message: Blocktree_V1_WebLink) {
    (self.id, self.path, self.isDirectory, self.maker) = (message.id, message.path, message.isDirectory, message.maker)
    self.created = Timestamp(nanoseconds: message.createdNs)
    self.expires = Timestamp(nanoseconds: message.expiresNs)
    (self.hasPassword, self.isUsable, self.mayWithdraw) = (message.hasPassword_p, message.isUsable, message.mayWithdraw)
  }

  /// Whether the link leads to this path, or to a folder above it.
  package func covers(_ path: String) -> Bool {
    guard let own = try? TreePath(parsing: self.path), let other = try? TreePath(parsing: path) else { return false }
    return own == other || self.isDirectory && own.isAncestor(of: other)
  }
}

/// A file or directory that a link opens at this moment.
package struct LinkedFile: Sendable {
  package let link: WebLink
  /// See ``WebLinkToken/hash(ofPassword:)``. Empty if the link has no password.
  package let passwordHash: [UInt8]
  /// Use the id: the path may lead elsewhere a moment later.
  package let reference: PathAndFileID
}
