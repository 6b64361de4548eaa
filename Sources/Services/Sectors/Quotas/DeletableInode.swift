// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore

/// The properties of an inode that decide how much space is freed when it loses names.
package struct DeletableInode: Sendable {
  let counted: CountedInode
  /// The directory of each name.
  package let directories: [FileID]
  /// Bytes of stored sectors.
  package let diskByteCount: UInt64

  /// The path of the owner.
  package var owner: [UInt8] { self.counted.usage.owner }

  package init(_ record: InodeRecord) {
    self.counted = CountedInode(record)
    self.directories = record.links.part.parents
    self.diskByteCount = record.sectorsByteCount - record.content.part.holesByteCount
  }
}
