// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

extension FileInfo {
  /// Whether a file in a share now belongs to the caller, with the same grants as before.
  ///
  /// A background task does this to all files of a folder that the caller has moved out of a share. Owners and modes
  /// give no access in a share, so a copy or move of that folder can continue.
  func isHandedOver(since former: FileInfo, to client: Client) -> Bool {
    self.id == former.id && self.sharePermission != nil && former.sharePermission != nil
      && self.owner.utf8.elementsEqual((client.profile.person ?? "").utf8)
      && self.access == former.accessList(inheritedBy: self)
  }
}
