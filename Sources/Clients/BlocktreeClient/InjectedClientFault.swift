// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Deliberate bugs in the client, which test whether simulated domains detect them. Only the programs of
/// `make simulate-defects` have them. The environment variable `BLOCKTREE_INJECTED_FAULT` enables one by its name.
package enum InjectedClientFault: String, CaseIterable, Hashable, Sendable {
  /// The client retries changes without an operation id, so the process applies them again.
  case repeatWithoutOperationIDs
  /// The client does not tell the program that its lock was lost.
  case keepLostLocks
  /// Writes to an open file do not name the write before them, so the process does not keep their order.
  case forgetFormerWrites
  /// Copies in another cluster have the mode of the original before they have its group.
  case openCopiesEarly
  /// Files that are copied out of a backup lack their last byte.
  case shortenFilesFromBackups
  /// A watch continues at the present, not after its last position, so it misses the changes during a break.
  case forgetWatchPositions

  // Faults that were written without knowledge of the simulator's checks
  /// A read whose connection broke continues in a newer version of the file, and returns a mix of both.
  case resumeReadsInOtherVersions

  #if INJECTED_FAULTS
    private static let enabled = getenv("BLOCKTREE_INJECTED_FAULT").flatMap { Self(rawValue: String(cString: $0)) }
    var isEnabled: Bool { Self.enabled == self }
  #else
    var isEnabled: Bool { false }
  #endif
}
