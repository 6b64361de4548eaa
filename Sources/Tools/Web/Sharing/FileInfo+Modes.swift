// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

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
