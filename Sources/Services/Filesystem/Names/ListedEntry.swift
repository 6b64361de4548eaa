// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// An entry in a directory listing.
package struct ListedEntry: Hashable, Sendable {
  package var name: PathComponent
  package var fileID: FileID
  package var type: FileType
  /// The file's description; nil if it was not requested, if the caller may not see it, or if the file is damaged or
  /// cannot be reached.
  package var info: FileInfo?
  /// Whether a description was requested, but the record is damaged or missing.
  package var isDamaged = false
  /// Whether a description was requested, but the caller may not see it.
  package var isWithheld: Bool = false
  /// Information about an item in the trash; nil for other entries.
  package var trash: TrashItem?

  /// Estimated size in a message.
  var byteCount: Int {
    let nameByteCount = self.name.bytes.count * (self.trash == nil ? 1 : 4)
    return 64 + nameByteCount + (self.info?.messageByteCount ?? 0)
  }
}
