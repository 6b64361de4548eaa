// SPDX-License-Identifier: Apache-2.0

/// The deliberate bugs in the programs of `make simulate-defects`. Simulated worlds must detect each of them.
package enum DefectNames {
  /// The environment variable that enables one of them.
  package static let variable = "BLOCKTREE_INJECTED_FAULT"
  /// The start of the names of bugs that only worlds with transactions detect.
  package static let transactionPrefix: String = "unpin"

  /// All deliberate bugs outside of the consensus core, and one in it that only a whole domain reveals. The program
  /// `simulate` tests for the others. `Defects/DomainSimulation.patch` fills the list.
  package static let all: [String] = []
}
