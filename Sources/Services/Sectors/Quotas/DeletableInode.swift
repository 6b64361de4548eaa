// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// The properties of an inode that decide how much space is freed when it loses names.
package struct DeletableInode: Sendable {
  package let owner: TreePath
  /// The directory of each name.
  package let directories: [FileID]
  /// Bytes of stored sectors.
  package let diskByteCount: UInt64
  package let countedByteCount: UInt64

  package init(_ record: InodeRecord) {
    (self.owner, self.countedByteCount) = (record.attributes.part.rules.owner, record.countedByteCount)
    self.directories = record.links.part.parents
    self.diskByteCount = record.sectorsByteCount - record.content.part.holesByteCount
  }
}
