// SPDX-License-Identifier: Apache-2.0

/// The kinds of callers. The first ten are the columns of the table. The cells of the next two follow from these.
/// The last two must fail in the handshake, for any call.
enum Party: String, CaseIterable, Sendable, CustomStringConvertible {
  case rootOwner = "the owner of the root directory"
  /// Owns the directories that the calls are about: `/shop`, `/safe` and `/vault`.
  case directoryOwner = "the owner of the directory"
  case person = "a person with a credential and no more"
  /// Has the key of `/safe`.
  case keyHolder = "a person with the directory's key"
  /// A process of `/` with both marks.
  case process = "a process of the cluster"
  /// A process of `/` with the sector mark alone.
  case store = "a process of the cluster that only stores"
  /// A process of `/` with the filesystem mark alone.
  case gateway = "a gateway"
  /// A process of `/site` with both marks.
  case neighbour = "a process of another directory"
  /// The credential file is in `/site`, which has a cluster of its own.
  case guest = "a person whose credential another cluster stores"
  case anonymous = "an anonymous caller"

  case device = "a device of the owner of the root directory"
  case login = "a login of the owner of the root directory"

  case removed = "somebody whose credential was removed"
  case foreigner = "a principal of another domain"

  static let columns = Self.allCases.filter { !$0.isShutOut && $0 != .device && $0 != .login }

  var isShutOut: Bool { self == .removed || self == .foreigner }

  var description: String { self.rawValue }
}
