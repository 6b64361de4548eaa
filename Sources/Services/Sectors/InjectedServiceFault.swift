// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Raft

/// Deliberate faults above the consensus, enabled one at a time. Simulated domains must detect each.
///
/// The environment variable `BLOCKTREE_INJECTED_FAULT` names one of these, an `InjectedFault` of the consensus, or a
/// fault of the store, the client or the mount. Only the programs of `make simulate-defects` read it.
package enum InjectedServiceFault: String, CaseIterable, Hashable, Sendable {
  // Faults in reads and commits
  case readWithoutConfirmation, readAsStaleFollower, ignoreOperationIDs, ignoreExpectedVersions, replaceNewFiles
  // Faults in locks
  case forgetLocksOnFailover, restartFencingTokens, endLocksEarly, grantConflictingLocks
  // Faults in leases
  case forgetLeasesOnFailover, ignoreUnconfirmedRecalls, leaseChangingFiles, endLeasesWithStream
  // Faults in permissions
  case writeWithoutPermission, passClosedDirectories, changeNamesWithoutPermission, listTrashOfOthers
  case admitRemovedCallers, openVersionsOfClosedFiles
  // Faults in processes
  case keepFormerAddress, keepSupersededData
  // Faults between clusters
  case forgetLastCopies, readCachedRemoteRecords

  // Faults of earlier versions, which were found and fixed
  /// Requests that shared a commit were retried one by one, although the commit may have been applied.
  case repeatSharedRequests
  /// After a stale read, a change was committed although its caller was going to retry the operation.
  case performStaleRequests
  /// A new file disappeared if its directory moved to the trash at the same time.
  case nameFilesInRemovedDirectories
  /// A file that was created during a rename to its name was deleted, not moved to the trash.
  case deleteFilesCreatedDuringRename
  /// If the answer to the upload of a read-only file was lost, the repeated upload was refused.
  case refuseRepeatedReadOnlyUploads
  /// When several callers created the same directory with its parents, only one of them succeeded.
  case refuseExistingDirectories
  /// The later steps of a long write changed another file that had taken the name meanwhile.
  case continueWritesInOtherFiles
  /// Late messages of a killed process made the others refuse the restarted one.
  case refuseRestartedMembers

  // Faults that were written without knowledge of the simulator's checks
  /// A holder that has a lock on a file gets further or stronger ones although they conflict with those of others.
  case upgradeLocksUnchecked
  /// A new name does not recall the absence of names, so other mounts still report that the file does not exist.
  case keepAbsentNamesLeased
  /// A truncation inside a sector keeps the removed bytes, which reappear when the file grows.
  case keepTruncatedBytes
  /// A rename does not require the permission to write the directory that the file leaves.
  case renameOutOfReadOnlyDirectories
  /// A caller that may write a file can change its mode, group and access list without owning it.
  case letWritersChangeModes

  package var isEnabled: Bool { false }
}
