// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Deliberate faults of the store, which simulated domains must detect. Only the programs of `make simulate-defects`
/// read their names from the environment variable `BLOCKTREE_INJECTED_FAULT`.
package enum InjectedStoreFault: String, CaseIterable, Hashable, Sendable {
  /// A fault of an earlier version: a log entry that replaced another one was applied before its blocks were written.
  case applyReplacedEntriesEarly
  /// Changes are accepted although they exceed a limit on space.
  case ignoreSpaceLimits

  // Faults that were written without knowledge of the simulator's checks
  /// A checkpoint does not sync the sectors, so a power loss destroys data whose log entries are not replayed.
  case checkpointUnsyncedSectors
  /// A member that imports a snapshot loses the results of operations, so it mishandles their retries.
  case dropResultsFromSnapshots

  #if INJECTED_FAULTS
    private static let enabled = getenv("BLOCKTREE_INJECTED_FAULT").flatMap { Self(rawValue: String(cString: $0)) }
    var isEnabled: Bool { Self.enabled == self }
  #else
    var isEnabled: Bool { false }
  #endif
}
