// SPDX-License-Identifier: Apache-2.0

internal import Raft
internal import SectorStore

private import struct Synchronization.Atomic

// A leader records the present `StoreVersion` before any other change. So every snapshot or backup that has a change
// of this release also has its version. The order of the log is enough for that, and no caller waits.
extension ReplicaDriver {
  /// Proposes the version, unless the store has it, or this member has proposed it in this term.
  ///
  /// - Returns: the term whose further entries follow the version; nil if entries of all terms do.
  func proposeStoreVersionIfBehind() throws(StoreError) -> UInt64? {
    if self.termOfVersionEntry.load(ordering: .acquiring) == .max { return nil }
    if try self.store.version() == StoreVersion.current {
      self.termOfVersionEntry.store(.max, ordering: .releasing)
      return nil
    }
    let term: UInt64 = self.hardState.term.rawValue
    // Two threads can both get here, and a second entry does no harm.
    if self.termOfVersionEntry.load(ordering: .acquiring) != term {
      var change: Change = Change()
      change.facts = [StoreVersion.fact]
      _ = try self.append(change, term: term)
      self.termOfVersionEntry.store(term, ordering: .releasing)
      self.flush()
    }
    return term
  }
}
