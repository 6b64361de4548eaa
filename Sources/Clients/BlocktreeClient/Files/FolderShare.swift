// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import SwiftProtobuf

/// The people who work in a shared folder. At and below the folder, their roles decide instead of owners and modes.
public struct FolderShare: Hashable, Sendable {
  /// A person with access to the folder.
  public struct Member: Hashable, Sendable {
    /// The path of the person's credential.
    public var person: String
    /// Whether the person may also write.
    public var mayWrite: Bool

    public init(person: String, mayWrite: Bool) {
      self.person = person
      self.mayWrite = mayWrite
    }
  }

  /// The person who made the share. The manager may write, and chooses the members.
  public var manager: String
  /// The other people.
  public var members: [Member]

  public init(manager: String, members: [Member]) {
    self.manager = manager
    self.members = members
  }

  package init(_ message: Blocktree_V1_Share) {
    self.init(
      manager: message.manager, members: message.members.map { Member(person: $0.person, mayWrite: $0.mayWrite) })
  }

  package var message: Blocktree_V1_Share {
    .with {
      $0.manager = self.manager
      $0.members = self.members.map { member in .with { ($0.person, $0.mayWrite) = (member.person, member.mayWrite) } }
    }
  }
}

/// The result of making, changing or ending a share.
public struct ShareResult: Hashable, Sendable {
  /// The folder after the change.
  public var info: FileInfo
  /// The principals who can read the folder with its key, or with that of a directory above, without known processes.
  public var keyHolders: [String]
  /// The share before the change. Nil if the folder was not shared, or if the first answer was lost.
  public var former: FolderShare?
}
