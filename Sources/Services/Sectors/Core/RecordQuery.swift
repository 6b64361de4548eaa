// SPDX-License-Identifier: Apache-2.0

package import Inodes

/// Asks for the newest records of several inodes of one generation.
///
/// The response has one element for each item. Nil does not mean that the inode is absent: its record may also be
/// damaged or hidden. The caller must read that record alone to find out.
package struct RecordQuery: Sendable {
  package struct Item: Sendable {
    package let file: FileID
    /// A record that the caller has verified. If it is still the newest, it is not parsed and verified again.
    package let known: InodeRecord?

    package init(_ file: FileID, known: InodeRecord? = nil) {
      self.file = file
      self.known = known
    }
  }

  /// Up to this many records are parsed and verified on the caller's thread, because waking another would take longer.
  package static let inlineCountMax: Int = 8

  package let items: [Item]
  /// Whether to return only records whose acceptance and signatures are all valid.
  package let verifies: Bool
  /// Whether to keep the records in memory for later reads.
  package let caches: Bool

  package init(_ items: [Item], verifies: Bool, caches: Bool) {
    self.items = items
    self.verifies = verifies
    self.caches = caches
  }
}
