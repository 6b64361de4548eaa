// SPDX-License-Identifier: Apache-2.0

internal import Trust

extension AccessRules {
  /// Whether the caller may know that the file exists although a directory above does not let the caller pass.
  ///
  /// This needs a permission granted to this very caller. The owner needs none, because the owner must be able to set
  /// the mode again after `chmod 0000`.
  func isVisibleBelowClosedDirectory(to caller: CallerIdentity) -> Bool {
    guard let path = caller.path else { return false }
    if path == self.owner { return true }
    let own = self.belowClosedDirectory
    return [Permission.read, .write, .execute].contains { own.permits($0, caller: caller) }
  }
}
