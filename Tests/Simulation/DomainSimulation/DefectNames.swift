// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Mount
import Raft
import SectorStore
import Sectors

/// The deliberate bugs in the programs of `make simulate-defects`. Simulated worlds must detect each of them.
package enum DefectNames {
  /// The environment variable that enables one of them.
  package static let variable = "BLOCKTREE_INJECTED_FAULT"

  /// All deliberate bugs outside of the consensus core, and one in it that only a whole domain reveals. The program
  /// `simulate` tests for the others.
  package static let all: [String] = [
    InjectedServiceFault.allCases.map(\.rawValue), InjectedStoreFault.allCases.map(\.rawValue),
    InjectedClientFault.allCases.map(\.rawValue), InjectedMountFault.allCases.map(\.rawValue),
    [InjectedFault.blockedLeaderStays.rawValue],
  ].flatMap { $0 }
}
