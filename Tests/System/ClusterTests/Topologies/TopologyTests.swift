// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters
import TestSupport
import Testing
import Trees

/// Runs each `TopologyCheck` in each `Topology`.
@Suite("Everyday work in every topology", .needsMake, .needs("curl"), .timeLimit(.minutes(30)), .timed)
struct TopologyTests {
  /// A check that must fail in some topologies.
  private struct Difference {
    let check: TopologyCheck
    let topologies: Set<Topology>
    /// Nil if the user gets no error, and the check itself throws.
    var reason: BlocktreeError.Reason?
    /// A part of the error as `btrpc` prints it. For a refusal, this is the advice.
    let text: String
  }

  /// The node that serves the folder is not a member of the cluster that stores its files.
  private static let storedElsewhere: Set<Topology> = [
    .rootGateway, .gateway, .olderFolder, .storageOnlySite, .storageOnlySiteWithGateway,
  ]

  /// All differences from a lone node, in the order of the table in docs/delegation.md. Change both together.
  ///
  /// The table's last two rows depend on timing, and have no check here: a long read of a file that changes meanwhile,
  /// and the trash rule that a key-isolated site does not follow.
  private static let differences: [Difference] = [
    Difference(check: .hardLinks, topologies: [.siteTop], reason: .crossGeneration, text: "work in a subfolder"),
    Difference(
      check: .renameIntoSubfolder, topologies: [.siteTop], reason: .crossGeneration, text: "work in a subfolder"),
    Difference(check: .snapshots, topologies: [.siteTop], reason: .crossGeneration, text: "work in a subfolder"),
    Difference(check: .transactions, topologies: [.siteTop], reason: .crossGeneration, text: "work in a subfolder"),
    Difference(
      check: .heldFiles, topologies: [.siteTop, .storageOnlySite, .storageOnlySiteWithGateway],
      reason: .crossGeneration, text: "work in a subfolder"),
    Difference(check: .leases, topologies: Self.storedElsewhere.union([.siteTop]), text: "no lease"),
    Difference(check: .quotaList, topologies: [.olderFolder], text: "lists no quota"),
    Difference(
      check: .newUser, topologies: [.storageOnlySite, .storageOnlySiteWithGateway], reason: .invalidRequest,
      text: "add them in the site's top directory"),
    Difference(check: .publicLinks, topologies: [.keyIsolatedSite], reason: .noKey, text: "copy the file"),
  ]

  @Test(
    "a folder behaves as on a lone node, except for the listed differences",
    arguments: Quick.sample(2, of: Topology.allCases))
  func everydayWork(in topology: Topology) async throws {
    try await topology.with { folder in
      for check in TopologyCheck.allCases {
        let difference = Self.differences.first { $0.check == check && $0.topologies.contains(topology) }
        do {
          try await EverydayWork.with(folder) { try await check.run($0, mustFail: difference != nil) }
          #expect(difference == nil, "\(check) works now; remove its difference here and in the manual")
        } catch {
          try Task.checkCancellation()
          guard let difference else {
            Issue.record(error, "\(check)")
            continue
          }
          #expect((error as? BlocktreeError)?.reason == difference.reason, "\(check): \(error)")
          #expect(ErrorText.text(for: error).contains(difference.text), "\(check)")
        }
      }
    }
  }
}
