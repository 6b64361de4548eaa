// SPDX-License-Identifier: Apache-2.0

/// Changes from log entries that the index does not have yet. Layers lie over each other and over the index. For
/// anything that a layer does not mention, the layers below count.
package struct ChangeLayer: Sendable {
  package enum RecordState: Hashable, Sendable {
    case put(StoredRecord)
    case removed

    package var record: StoredRecord? {
      if case .put(let record) = self { record } else { nil }
    }
  }

  package private(set) var records: [UInt64: RecordState] = [:]
  /// The newest groups. An empty group means that all of its blocks are holes now.
  package private(set) var groups: [BlockGroupKey: BlockGroup] = [:]
  private(set) var groupsOfInode: [UInt64: [BlockGroupKey]] = [:]
  /// Truncations whose groups are removed later, oldest first, for each inode for which they changed. Empty if all
  /// truncated groups of the inode are removed now.
  package var truncations: [UInt64: [BlockTruncation]] = [:]
  /// Whether the layer removes groups of such truncations.
  var removesTruncatedGroups = false
  /// Inodes by parent; an inode may have moved away since.
  private(set) var children: [UInt64: [UInt64]] = [:]
  private(set) var flagged: Set<UInt64> = []

  /// Headers of the sessions that changed.
  package var sessions: [SessionID: SessionHeader] = [:]
  /// Sessions that were dropped. A session that was opened again since is also in `sessions`.
  package var evicted: Set<SessionID> = []
  package var results: [SessionID: [UInt64: [UInt8]]] = [:]
  package var certificates: [Digest: [UInt8]] = [:]
  package var facts: [String: [UInt8]] = [:]
  /// Rows that an import of differences removes. No log entry removes such rows one by one.
  package var removedResults: [(session: SessionID, sequence: UInt64)] = []
  package var removedCertificates: [Digest] = []

  /// The last entry whose changes are in this layer or below.
  package var lastIndex = LogIndex.zero
  package var lastTerm: UInt64 = 0
  var entryCount = 0
  var logBytes = 0

  package init() {}

  package mutating func put(_ state: RecordState, inode: UInt64) {
    self.records[inode] = state
    guard case .put(let record) = state else { return }
    for parent in record.parents { self.children[parent, default: []].append(inode) }
    if !record.flags.isEmpty { self.flagged.insert(inode) }
  }

  package mutating func put(_ group: BlockGroup, key: BlockGroupKey) {
    if self.groups.updateValue(group, forKey: key) == nil {
      self.groupsOfInode[key.inode, default: []].append(key)
    }
  }

  /// Updates a set of inodes with this parent, found in the layers below, with the changes of this layer.
  func overlay(_ inodes: inout Set<UInt64>, parent: UInt64) {
    inodes = inodes.filter { self.records[$0] == nil }
    for inode in self.children[parent] ?? [] where self.records[inode]?.record?.parents.contains(parent) == true {
      inodes.insert(inode)
    }
  }

  func overlay(_ inodes: inout Set<UInt64>, _ selection: InodeSelection) {
    inodes = inodes.filter { self.records[$0] == nil }
    if case .numbered(let numbers) = selection, numbers.upperBound - numbers.lowerBound < UInt64(self.records.count) {
      return inodes.formUnion(numbers.filter { self.records[$0]?.record != nil })
    }
    for (inode, change) in self.records where change.record.map(selection.contains) == true { inodes.insert(inode) }
  }

  func overlay(_ inodes: inout Set<UInt64>, flag: RecordFlags) {
    inodes = inodes.filter { self.records[$0] == nil }
    for inode in self.flagged where self.records[inode]?.record?.flags.isSuperset(of: flag) == true {
      inodes.insert(inode)
    }
  }
}
