// SPDX-License-Identifier: Apache-2.0

/// The few fields of a record that a backup needs. Reading them is much cheaper than parsing an ``InodeRecord``.
package struct RecordSummary: Hashable, Sendable {
  /// The fields of the content part.
  struct Content: Hashable, Sendable {
    let id: [UInt8]
    /// The number of sectors that are not holes. Too high if the record does not know all holes.
    let storedSectorCount: UInt64
    let treeLevels: Int
    /// Without a tree: one bit for each sector that is not a hole.
    let sectorMask: UInt8
    /// Whether the file has a tree with at least one node.
    let hasTreeNodes: Bool
  }

  let content: Content
  let type: FileType
  let linkCount: UInt32

  /// See ``ContentPart/stableContentID``.
  package var contentID: [UInt8] { self.content.id }
}

extension RecordSummary {
  /// Returns nil exactly if ``InodeRecord/init(serialized:)`` would throw.
  package init?(serialized bytes: [UInt8]) {
    guard let summary = RecordScanner(bytes: bytes).summary ?? (try? InodeRecord(serialized: bytes)).map(Self.init)
    else { return nil }
    self = summary
  }

  init(_ record: InodeRecord) {
    let part: ContentPart = record.content.part
    let content: Content = Content(
      id: part.stableContentID, storedSectorCount: part.sectorCount - min(part.knownHoleSectorCount, part.sectorCount),
      treeLevels: part.treeLevels, sectorMask: part.recordLeaves.reversed().reduce(0) { $0 << 1 | ($1.isHole ? 0 : 1) },
      hasTreeNodes: !part.integrityRoot.isZero)
    self.init(content: content, type: record.attributes.part.type, linkCount: record.links.part.count)
  }
}
