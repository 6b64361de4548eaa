// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore

/// Inodes as changed by commits that are not durable yet. Later commits are validated against these, so they need not
/// wait for the disk.
///
/// The store applies commits in the order of the log. A commit built on a failed one fails too, because its conditions
/// name a record that was never stored. So when a commit fails, all later entries for its inodes are removed here.
struct InFlightInodes: Sendable {
  /// The result of one commit for one inode.
  struct Entry: Sendable {
    /// The number of the commit. It increases in the order of the log.
    let commit: UInt64
    /// Nil if the commit removes the inode.
    let record: InodeRecord?
    /// Tree nodes that the commit changes.
    let nodes: [TreeNodePosition: [UInt8]]
    /// The digest of the record's bytes; nil if there is no record, or the commit is not in the log yet.
    let digest: Digest?
    /// Nil while the commit is not in the log yet.
    let pending: PendingChange?
  }

  /// By inode, in the order of the log.
  private var entries: [InodeNumber: [Entry]] = [:]

  var isEmpty: Bool { self.entries.isEmpty }

  subscript(inode: InodeNumber) -> [Entry] { self.entries[inode] ?? [] }

  /// Whether an inode that a commit in flight changes, not counting `others`, has or will have a name in this
  /// directory.
  func hasInodes(in directory: FileID, without others: Set<InodeNumber>) -> Bool {
    self.entries.contains { inode, entries in
      guard !others.contains(inode), let record = entries.last?.record else { return false }
      return CommitPolicy.parentDirectories(of: record).contains(directory)
    }
  }

  mutating func add(_ entry: Entry, to inode: InodeNumber) { self.entries[inode, default: []].append(entry) }

  /// Forgets a durable commit, and the earlier ones for its inodes.
  mutating func removeDurable(_ commit: UInt64, _ inodes: [InodeNumber]) {
    for inode in inodes { self.keepEntries(inode) { $0.commit > commit } }
  }

  /// Forgets a failed commit and all later ones for its inodes, which build on it. If the failed commit is no longer
  /// here, the remaining entries are newer and may still succeed, so they stay.
  mutating func removeFailed(_ commit: UInt64, _ inodes: [InodeNumber]) {
    for inode in inodes where self[inode].contains(where: { $0.commit == commit }) {
      self.keepEntries(inode) { $0.commit < commit }
    }
  }

  private mutating func keepEntries(_ inode: InodeNumber, where isKept: (Entry) -> Bool) {
    guard var list = self.entries.removeValue(forKey: inode) else { return }
    list.removeAll { !isKept($0) }
    if !list.isEmpty { self.entries[inode] = list }
  }
}
