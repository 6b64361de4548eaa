// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Identifies a file across saves, which give it new inodes. `LinksPart.lineage` stores it.
struct Lineage: Hashable, Sendable {
  let rawValue: Int64

  /// A lineage that begins at a time, in nanoseconds since 1970 UTC.
  init(at time: Int64, _ content: ContentPart) {
    // The files of one commit have the same time.
    let offset: Int64 = content.stableContentID.prefix(2).reduce(0) { $0 << 8 | Int64($1) }
    self.rawValue = max(time, offset + 1) - offset
  }

  /// The lineage of a file. If its record has none, it begins with this inode.
  init(_ links: LinksPart, _ attributes: AttributesPart, _ content: ContentPart) {
    self.rawValue = links.lineage != 0 ? links.lineage : -Lineage(at: attributes.created, content).rawValue
  }

  init(of file: InodeRecord) { self.init(file.links.part, file.attributes.part, file.content.part) }

  /// Whether this can be the file that had its name at an earlier time.
  ///
  /// - Parameter former: the raw value at that time; 0 if it was not noted.
  func continues(_ former: Int64, at time: Int64) -> Bool {
    guard former != 0 else { return self.rawValue <= time }
    // Each later inode without a lineage may be a save.
    return self.rawValue == former || self.rawValue < 0 && self.rawValue.magnitude > time
  }
}
