// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The principals that may read a file by its own permissions. Holders of the key of a directory above can read it,
/// too. A reader must also be permitted to enter the directory.
package struct ReadAccessSummary: Hashable, Sendable {
  package enum Reader: Hashable, Sendable {
    /// Anyone who can reach a process.
    case everybody
    /// Anyone who may enter the directory.
    case visitors
    case owner(String)
    /// All principals below a directory.
    case group(String)
    case principal(String)
    /// All callers that are not members of this group, including anonymous ones.
    case nonMembers(String)
  }

  package let readers: [Reader]

  /// - Parameter isReached: whether everyone may enter the file's directory.
  package init(_ info: FileInfo, isReached: Bool) {
    let (isReadByGroup, isReadByOthers) = (info.mode.rawValue & 0o040 != 0, info.mode.rawValue & 0o004 != 0)
    if isReadByGroup, isReadByOthers {
      self.readers = [isReached ? .everybody : .visitors]
      return
    }
    var readers: [Reader] = [.owner(info.owner)]
    if isReadByGroup { readers.append(.group(info.group)) }
    // The permissions for others do not apply to members of the group.
    if isReadByOthers { readers.append(.nonMembers(info.group)) }
    for entry in info.access where entry.permission & 4 != 0 {
      readers.append(entry.isGroup ? .group(entry.path) : .principal(entry.path))
    }
    self.readers = readers
  }

  /// A short description of the readers.
  package var text: String {
    switch self.readers.first {
    case _ where self.readers.count > 2: "\(self.readers.count) people or groups"
    default: self.readers.map(Self.text).joined(separator: ", ")
    }
  }

  private static func text(_ reader: Reader) -> String {
    switch reader {
    case .everybody: "everybody"
    case .visitors: "all who can enter the directory"
    case .owner(let path), .principal(let path): path
    case .group(let path): "all in \(path)"
    // Everyone with a credential is a member of `/`.
    case .nonMembers("/"): "anonymous callers"
    case .nonMembers(let path): "all outside \(path)"
    }
  }
}

extension FileInfo {
  /// The file's mode with permission for everyone to read it, and to enter it if it is a directory.
  package var modeOpenToAll: FileMode {
    // Include the group: permissions for others do not apply to its members.
    FileMode(rawValue: self.mode.rawValue | (self.type == .directory ? 0o555 : 0o444))
  }

  /// The file's mode without the permissions that everyone has. Members of the file's group keep theirs, unless the
  /// group is `/`, which contains everyone with a credential.
  package var modeClosedToAll: FileMode {
    FileMode(rawValue: self.mode.rawValue & (self.group == "/" ? ~0o077 : ~0o007))
  }
}
