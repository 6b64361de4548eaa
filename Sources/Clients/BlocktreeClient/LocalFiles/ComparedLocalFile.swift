// SPDX-License-Identifier: Apache-2.0

/// The local destination of a download, as it was when the copy compared it with its source. All calls block.
package struct ComparedLocalFile: Sendable {
  private let path: String
  private let followsLink: Bool
  /// Nil if there was no file, or it could not be examined.
  package let description: LocalFile.Description?

  package init(_ path: String, followsLink: Bool) {
    (self.path, self.followsLink) = (path, followsLink)
    self.description = try? LocalFile.describe(path, followsLink: followsLink)
  }

  /// Throws an error with the reason `fileChanged` if the file was written, replaced, created or removed since.
  ///
  /// The time of the last status change does not count, because the copy itself adds and removes hard links.
  func requireUnchanged() throws {
    let isChanged: Bool
    do {
      let present: LocalFile.Description = try LocalFile.describe(self.path, followsLink: self.followsLink)
      isChanged = self.description?.hasChanged(until: present) ?? true
    } catch let error as BlocktreeError where error.code == .notFound {
      isChanged = self.description != nil
    }
    if isChanged { throw BlocktreeError.destinationChanged }
  }
}
