// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

extension FileInfo {
  /// A clause for the user if this folder is an automatic share, which the page calls a private folder.
  var privateFolderNote: Explanation? {
    guard let share = self.share, share.isAutomatic else { return nil }
    return Explanation(
      "this folder is private to \(share.manager), except for grants on single files and shared folders inside")
  }
}
