// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Deliberate bugs in a mounted tree, which test whether simulated domains detect them. Only the programs of
/// `make simulate-defects` have them. The environment variable `BLOCKTREE_INJECTED_FAULT` enables one by its name.
package enum InjectedMountFault: String, CaseIterable, Hashable, Sendable {
  /// Two writes with a gap between them are stored without the gap.
  case mergeDistantWrites
  /// Writes with `O_SYNC` return before they are stored.
  case ignoreSyncFlag
  /// A kept folder tries changes although it knows that no process can be reached.
  case changeKeptFolders
  /// The cache answers although its leases have expired.
  case answerFromExpiredLeases
  /// The cache keeps its data when the stream of its leases ends.
  case keepLeasesOfLostStream
  /// An answer is cached although a recall has overtaken it.
  case cacheOvertakenAnswers
  /// The cache keeps a name that the mount itself changes.
  case keepNamesOfOwnChanges
  /// A fault of an earlier version: a kept file that was replaced could not be read until the new one was copied.
  case dropReplacedCopies

  // Faults that were written without knowledge of the simulator's checks
  /// `fsync` returns before the writes through other openings of the file are stored.
  case syncOnlyOwnOpening
  /// A lock is released before the writes under it are stored, so its next owner reads old data.
  case unlockBeforeStoring

  #if INJECTED_FAULTS
    private static let enabled = getenv("BLOCKTREE_INJECTED_FAULT").flatMap { Self(rawValue: String(cString: $0)) }
    var isEnabled: Bool { Self.enabled == self }
  #else
    var isEnabled: Bool { false }
  #endif
}
