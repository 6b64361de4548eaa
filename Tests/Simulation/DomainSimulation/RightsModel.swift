// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Decides which changes a person with a credential may make to one file. All such people are in the group of the file
/// and of each directory.
struct RightsModel: Sendable {
  enum Directory: String, CaseIterable, Sendable {
    case shared = "/rights-shared"
    case sticky = "/rights-sticky"
    case readOnly = "/rights-read-only"

    /// Is not the owner of the root directory, so that the rights of the two owners can be told apart.
    static let owner = Role.resident

    var mode: FileMode {
      switch self {
      case .shared: 0o770
      case .sticky: 0o1770
      case .readOnly: 0o750
      }
    }

    func isWritable(by role: Role) -> Bool { self != .readOnly || role == Self.owner }
  }

  enum Change: Sendable {
    case setMode, setGroup, setAccessList, setTime
    /// Names a role that does not own the file.
    case setOwner(Role)
    case write, truncate
    case remove, discard
    case rename(into: Directory)
    case link(into: Directory)
    /// These two use another file, which the person owns, in the shared directory.
    case replaceByRename, exchange
  }

  let directory: Directory
  let fileOwner: Role
  let fileMode: FileMode

  static let roles = Role.allCases.filter { $0 != .anonymous }

  var changes: [Change] {
    let simple: [Change] = [
      .setMode, .setGroup, .setAccessList, .setTime, .write, .truncate, .remove, .discard, .replaceByRename, .exchange,
    ]
    return simple + Self.roles.filter { $0 != self.fileOwner }.map(Change.setOwner)
      + Directory.allCases.flatMap { [Change.rename(into: $0), .link(into: $0)] }
  }

  func permits(_ change: Change, by role: Role) -> Bool {
    let (ownsFile, ownsRoot) = (role == self.fileOwner, role == .owner)
    let mayWrite = self.fileMode.rawValue & (ownsFile ? 0o200 : 0o020) != 0
    let mayRemove =
      self.directory.isWritable(by: role) && (self.directory != .sticky || ownsFile || role == Directory.owner)
    return switch change {
    case .setMode, .setGroup, .setAccessList: ownsFile || ownsRoot
    case .setTime: ownsFile || ownsRoot || mayWrite
    case .setOwner: ownsRoot
    case .write, .truncate: mayWrite
    case .remove, .discard, .replaceByRename, .exchange: mayRemove
    case .rename(let target): mayRemove && target.isWritable(by: role)
    // A link does not change the directory that has the file.
    case .link(let target): (ownsFile || mayWrite) && target.isWritable(by: role)
    }
  }
}
