// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// A kind of data that a client can cache under a lease.
package enum CachedData: Hashable, Sendable {
  /// The record of an inode.
  case description
  /// The names of an inode.
  case names
  /// The absence of names in a directory.
  case absentNames
  /// The permission to pass a directory, or to use a credential.
  case access
  /// The path of a directory, and so of everything below it.
  case path

  /// Whether a holder must drop names for a recall. A mount cannot do that while it changes their directory.
  var concernsNames: Bool { self == .names || self == .path }
}

/// The effect of a commit on one kind of cached data of one inode.
///
/// The sector service sees no names. But a change that removes a name also signs the links of its inode again, or
/// removes the inode. And a change that adds a name writes the directory.
struct CachedDataChange: Hashable, Sendable {
  struct Subject: Hashable, Sendable {
    let data: CachedData
    let inode: InodeNumber

    init(_ data: CachedData, of inode: InodeNumber) { (self.data, self.inode) = (data, inode) }
  }

  let subject: Subject
  /// The directories whose leases may cover the data. Empty for `access` and `path`, which concern all leases at or
  /// below the inode.
  var directories: [InodeNumber] = []
  /// The holder that has requested the change, and needs no recall.
  var origin: LeaseHolderID?
  /// For `path`: the holder that has requested the change. It gets a recall, but need not drop names for it.
  var mover: LeaseHolderID?
  /// For `names`, and for a new inode: the directories in which the inode gets its first name.
  var newDirectories: [InodeNumber] = []

  /// - Parameters:
  ///   - old: nil for a new inode.
  ///   - new: nil if the inode is removed.
  ///   - holder: the holder that has requested the changes of names.
  static func all(from old: InodeRecord?, to new: InodeRecord?, by holder: LeaseHolderID?) -> [CachedDataChange] {
    func localParents(_ record: InodeRecord?) -> [InodeNumber] {
      record?.links.part.parents.compactMap { $0.generation == record?.fileID.generation ? $0.inode : nil } ?? []
    }
    guard let old else {
      // No holder knows a new inode. Its quiet time saves recalls for the first writes.
      guard let new else { return [] }
      let own = new.attributes.part.type == .directory ? [new.fileID.inode] : []
      return [Self(subject: Subject(.description, of: new.fileID.inode), newDirectories: localParents(new) + own)]
    }
    let (inode, type, parents) = (old.fileID.inode, old.attributes.part.type, localParents(old))
    let changesLinks = new?.links.part.version != old.links.part.version
    var changes = [
      Self(subject: Subject(.description, of: inode), directories: type == .directory ? parents + [inode] : parents)
    ]
    if changesLinks {
      let added = holder == nil ? [] : localParents(new).filter { !parents.contains($0) }
      changes.append(
        Self(subject: Subject(.names, of: inode), directories: parents, origin: holder, newDirectories: added))
    }
    if type == .credential { changes.append(Self(subject: Subject(.access, of: inode))) }
    guard type == .directory else { return changes }
    if new?.content.part.version != old.content.part.version {
      changes.append(Self(subject: Subject(.absentNames, of: inode), directories: [inode], origin: holder))
    }
    let (former, present) = (old.attributes.part, new?.attributes.part)
    if changesLinks {
      changes.append(Self(subject: Subject(.path, of: inode), mover: holder))
    } else if former.rules != present?.rules || former.readcaps != present?.readcaps || former.share != present?.share
      || former.isCutOff != present?.isCutOff || former.servedByGeneration != present?.servedByGeneration
    {
      changes.append(Self(subject: Subject(.access, of: inode)))
    }
    return changes
  }
}

/// Changes that were announced. End them with ``SectorHooks/end(_:)`` once they were applied, or have failed.
struct ChangeAnnouncement: Sendable {
  let term: UInt64
  /// Nil if there was no holder, so that the changes were only counted.
  let recorded: [CachedDataChange]?
}
