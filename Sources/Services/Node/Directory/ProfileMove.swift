// SPDX-License-Identifier: Apache-2.0

internal import Support

/// Moves the owner's profile out of a node's directory, also to another disk or another user.
package enum ProfileMove {
  /// Copies the profile durably, and then deletes the original. After a crash, a second call finishes the move.
  ///
  /// - Parameter recipient: the user with whose rights the copy is written.
  package static func run(from directory: NodeDirectory, to target: String, for recipient: ActingUser) async throws {
    let owner: ActingUser = ActingUser(owning: directory.path)
    let files: [(name: String, bytes: [UInt8])] = try await owner.perform {
      try (OwnerOnlyFiles.list(directory.profile) ?? []).map {
        ($0, try OwnerOnlyFiles.read("\(directory.profile)/\($0)"))
      }
    }
    try await recipient.perform {
      guard OwnerOnlyFiles.exists(target) else {
        guard !files.isEmpty else { throw NodeError.missing(directory.profile) }
        try self.makeParents(of: target)
        return try await OwnerOnlyFiles.createDirectoryAtomically(target) { temporary in
          for file in files { try OwnerOnlyFiles.write(file.bytes, to: "\(temporary)/\(file.name)", syncsName: false) }
        }
      }
      guard try files.allSatisfy({ try OwnerOnlyFiles.read("\(target)/\($0.name)") == $0.bytes }) else {
        throw NodeError.directoryInUse(target)
      }
      try OwnerOnlyFiles.synchronize(directory: OwnerOnlyFiles.split(target).parent)
    }
    try await owner.perform {
      OwnerOnlyFiles.removeTree(directory.profile)
      try OwnerOnlyFiles.synchronize(directory: directory.path)
    }
  }

  private static func makeParents(of path: String) throws(NodeError) {
    let parent: String = OwnerOnlyFiles.split(path).parent
    guard parent != path, !OwnerOnlyFiles.exists(parent) else { return }
    try self.makeParents(of: parent)
    try OwnerOnlyFiles.makeDirectory(parent)
    try OwnerOnlyFiles.synchronize(directory: OwnerOnlyFiles.split(parent).parent)
  }
}
