// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

extension PathAccess {
  /// Requires that the caller manages the share that decides about a file, if any, or owns the root directory.
  func requireManagerIfShared(
    of file: AttributesPart, _ caller: CallerIdentity, in core: Filesystem
  ) async throws(FilesystemError) {
    guard let share = self.share(of: file), share.role(of: caller) != .manager else { return }
    guard try await core.ownsRootDirectory(caller) else { throw .permissionDenied }
  }

  /// A file's attributes without the mode, grants and keys that give no access in a share. Use these to pass access on
  /// to another inode: with another owner, the former owner's own grant would count.
  func effective(_ file: AttributesPart) -> AttributesPart {
    guard self.share != nil else { return file }
    var effective: AttributesPart = file
    effective.rules.mode = Mode(truncating: 0o600)
    effective.rules.entries.removeAll { $0.subject == .principal(file.rules.owner) }
    // The keys of the owner's devices do not count either.
    effective.readcaps.removeAll { "\($0.principal)@".hasPrefix("\(file.rules.owner)@") }
    return effective
  }
}
