// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// One command of a user.
enum Action: Sendable {
  case put(String, Content, FileMode)
  /// A put that does not announce its length.
  case stream(String, Content, FileMode)
  /// Opens a file, replaces it, and then writes to the open file.
  case putWhileOpen(String, Content, late: Content)
  case append(String, Content)
  case overwrite(String, Content)
  case truncate(String)
  case makeDirectory(String)
  case makeSymbolicLink(String)
  case link(String, as: String)
  case rename(String, to: String, acceptsReaders: Bool)
  case exchange(String, with: String)
  case discard(String)
  case delete(String, withVersions: Bool)
  case changeRights(String, RightsChange)
  case rekey(String)
  case setTrashRule(String, TrashRule)
  /// Renames an item out of the trash, as any client can.
  case restore(String, to: String, replaces: Bool)
  case restoreInPlace(String, of: String)
  /// `btrpc versions --restore last`, which must choose the version at the path `expected`.
  case restoreLastVersion(of: String, expected: String)
  /// `btrpc trash restore`, which must bring back the entries that the path had before its removal.
  case restoreRemoved(String, to: String, expected: [Snapshot.Entry])

  enum RightsChange: Sendable {
    case mode(FileMode)
    case group(String)
    case owner(String)
    case grant(String, UInt8, withKey: Bool)
    case revoke(String)
  }

  enum Outcome: Equatable, Sendable {
    case done
    /// The reason is nil if the client has refused the command itself.
    case refused(BlocktreeError.Reason?)
    /// The answer was lost, or the command has said that it did only a part.
    case unknown
  }

  var name: String { Mirror(reflecting: self).children.first?.label ?? "" }

  /// The path that gets another file or content.
  func target(in snapshot: Snapshot) -> String? {
    switch self {
    case .put(let path, _, _), .stream(let path, _, _), .putWhileOpen(let path, _, _), .truncate(let path),
      .append(let path, _), .overwrite(let path, _):
      snapshot.resolved(path)
    case .rename(_, let path, _), .restore(_, let path, _), .restoreInPlace(_, let path), .link(_, let path),
      .restoreLastVersion(let path, _), .restoreRemoved(_, let path, _):
      path
    default: nil
    }
  }

  /// The path of the item that leaves the trash.
  var restoredItem: String? {
    switch self {
    case .restore(let item, _, _), .restoreInPlace(let item, _), .restoreLastVersion(_, let item): item
    default: nil
    }
  }

  /// Whether the command takes effect completely or not at all.
  var isAtomic: Bool {
    switch self {
    case .putWhileOpen, .restoreRemoved: false
    default: true
    }
  }
}
