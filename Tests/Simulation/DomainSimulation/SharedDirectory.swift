// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The people of a simulated domain, in the order of their rights.
enum Role: Int, CaseIterable, Sendable, CustomStringConvertible {
  /// Owns the root directory.
  case owner
  /// Has a home directory.
  case resident
  /// Has a credential, and owns nothing.
  case guest
  /// Has no credential.
  case anonymous

  var description: String { "\(self.path ?? "anonymous")" }

  var path: String? {
    switch self {
    case .owner: "/owner"
    case .resident: "/ann"
    case .guest: "/bob"
    case .anonymous: nil
    }
  }
}

/// A directory of the simulated domain, and what each person may do in it.
enum SharedDirectory: String, CaseIterable, Sendable {
  case team = "/team"
  case archive = "/archive"
  /// Has a process of its own in some worlds.
  case site = "/site"
  case home = "/home"
  case notices = "/notices"
  case published = "/published"
  case secret = "/secret"

  enum Right: Comparable { case none, read, write }

  func right(of role: Role) -> Right {
    switch (self, role) {
    case (.team, .anonymous), (.archive, .anonymous), (.site, .anonymous): .none
    case (.team, _), (.archive, _), (.site, _): .write
    case (.home, .resident): .write
    // The owner of the root directory has its key, and so the keys of everything below.
    case (.home, .owner): .read
    case (.home, _): .none
    case (_, .owner): .write
    case (.notices, .anonymous): .none
    case (.notices, _), (.published, _): .read
    case (.secret, _): .none
    }
  }

  /// The directories that a person may read.
  static func permitted(to role: Role) -> [SharedDirectory] { self.allCases.filter { $0.right(of: role) != .none } }

  var owner: Role { self == .home ? .resident : .owner }

  var mode: FileMode {
    switch self {
    case .team, .archive, .site: 0o770
    case .home, .secret: 0o700
    case .notices: 0o750
    case .published: 0o755
    }
  }

  /// The mode of new files. In closed directories, the directory alone protects them.
  var fileMode: FileMode { self == .notices || self == .published ? 0o644 : 0o666 }

  /// Files are renamed between directories of the same group.
  var group: [SharedDirectory] { self == .team || self == .archive ? [.team, .archive] : [self] }
}
