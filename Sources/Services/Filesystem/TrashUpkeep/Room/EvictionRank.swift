// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Decides which items in the trash a write may displace, and in which order.
enum EvictionRank: CaseIterable, Hashable, Sendable {
  /// The writer owns the item, and all files in it.
  case own
  /// The writer has deleted it, and could delete it permanently.
  case deletedByWriter
  /// Another user's version that is not its file's newest, and that the writer could delete.
  case olderVersion
  case other

  /// The facts that take more than one record to find. Until they are known, they favour an early rank.
  struct Findings: Sendable {
    var containsFilesOfOtherUsers: Bool = false
    var isRemovableByWriter: Bool = true
    var hasNewerVersion: Bool = true
  }

  init(_ name: TrashName, _ record: InodeRecord, _ findings: Findings = Findings(), for writer: TreePath?) {
    guard let writer else {
      self = .other
      return
    }
    // The rename into the trash is the last change of an item's links. A node's own work leaves no name there.
    let remover: TreePath? = record.links.part.actingFor
    if record.attributes.part.rules.owner == writer, !findings.containsFilesOfOtherUsers {
      self = .own
    } else if findings.isRemovableByWriter, name.kind == .removed, remover == writer {
      self = .deletedByWriter
    } else if findings.isRemovableByWriter, name.kind == .version, findings.hasNewerVersion {
      self = .olderVersion
    } else {
      self = .other
    }
  }

  /// The ranks that a write may displace, in stages. Within a stage, the oldest item goes first.
  static func stages(for reach: RoomRequest.Reach) -> [[EvictionRank]] {
    switch reach {
    case .nothing: []
    case .ownItems: [[.own]]
    case .expendableItems: [[.own], [.deletedByWriter], [.olderVersion]]
    case .allItems: [[.own], [.deletedByWriter, .olderVersion, .other]]
    }
  }
}
