// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema

/// Cached data that is about to change.
package enum LeaseRecall: Hashable, Sendable {
  case description(FileID, in: [FileID])
  case names(FileID, in: [FileID])
  case absentNames(in: [FileID])
  /// The permission to look into the directories. Their leases end, unless they are granted again.
  case access(to: [FileID])
  /// The paths of the directories, and the permission to look into them.
  case paths(of: [FileID])
  /// All data except for names and paths.
  case allDescriptions
  /// All data.
  case everything

  init(_ message: Blocktree_V1_LeaseRecall) throws {
    let directories = try message.directories.map { try FileID($0) }
    switch message.kind {
    case .description_: self = .description(try FileID(message.fileID), in: directories)
    case .names: self = .names(try FileID(message.fileID), in: directories)
    case .absentNames: self = .absentNames(in: directories)
    case .access: self = .access(to: directories)
    case .paths: self = .paths(of: directories)
    case .allDescriptions: self = .allDescriptions
    case .allNames, .unspecified, .UNRECOGNIZED: self = .everything
    }
  }
}
