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

  /// The person who chooses the members. The manager may write.
  public var manager: String
  /// The other people.
  public var members: [Member]
  /// Whether the share only keeps other people's files closed outside their former share. It dissolves when its manager
  /// moves it into another share, and becomes an ordinary share when it gets members.
  public var isAutomatic: Bool = false

  public init(manager: String, members: [Member]) {
    self.manager = manager
    self.members = members
  }

  package init(_ message: Blocktree_V1_Share) {
    self.init(
      manager: message.manager, members: message.members.map { Member(person: $0.person, mayWrite: $0.mayWrite) })
    self.isAutomatic = message.isAutomatic
  }

  package var message: Blocktree_V1_Share {
    .with {
      $0.manager = self.manager
      $0.isAutomatic = self.isAutomatic
      $0.members = self.members.map { member in .with { ($0.person, $0.mayWrite) = (member.person, member.mayWrite) } }
    }
  }
}

extension FileInfo {
  /// A clause for the user if this folder is an automatic share.
  package var automaticShareNote: Explanation? {
    guard let share = self.share, share.isAutomatic else { return nil }
    return Explanation(
      "this folder may contain other users' files, so it is an automatic share for \(share.manager) alone",
      remedy: "to open it, use 'btrpc share add', or move it into a shared folder")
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
