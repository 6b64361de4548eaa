// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

extension FileInfo {
  /// The permission of the grant to the group `/`, which names every user; nil if there is none.
  package var grantToAll: UInt8? { self.access.first { $0.isGroup && $0.path == "/" }?.permission }

  /// The permission that lets every user read the file, and enter it if it is a directory. It includes ``grantToAll``.
  package var grantOpenToAll: UInt8 { (self.grantToAll ?? 0) | (self.type == .directory ? 5 : 4) }

  /// The file's mode without the permissions that everyone has. Members of the file's group keep theirs, unless the
  /// group is `/`, which contains everyone with a credential. Users must still pass the root directory.
  package var modeClosedToAll: FileMode {
    FileMode(rawValue: self.mode.rawValue & (self.group == "/" && !self.id.isRootDirectory ? ~0o077 : ~0o007))
  }
}
