// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import EmbeddedClusters
import TestSupport
import Testing

/// Makes the calls of ``Table`` while the second member leads; in `make soak`, while each member leads in turn.
@Suite("Each call works, no matter which member leads", .needsMake, .timeLimit(.minutes(30)))
struct EveryLeaderCallTests {
  @Test("callers get what the table allows no matter which member leads")
  func calls() async throws {
    try await Domain.with(members: 3, isSharing: true) {
      let domain = try Domain.current
      for leader in usually([domain.cluster.members[1]], soak: domain.cluster.members) {
        try await domain.cluster.transferLeadership(to: leader)
        for entry in Quick.sample(TableCase.all.count / 6, of: TableCase.all) {
          var parties = Party.columns.filter { entry.row.cells[$0] == .yes }.prefix(1)
          // The called member checks these callers itself, and the leader trusts it. So try callers that must be
          // refused, too.
          if leader == domain.cluster.members[1], entry.call.isForAnyMember {
            parties += Party.columns.filter { entry.row.cells[$0] == .no }
          }
          for party in parties {
            let visit = Visit(
              domain: domain, party: party, call: entry.call, way: .call, door: entry.row.door,
              use: "\(entry.testDescription), \(leader), \(party)")
            let outcome = try await entry.row.attempt(visit)
            if let complaint = entry.row.complaint(about: outcome, for: party, by: .call, of: entry.call) {
              Issue.record("\(domain.cluster.path(of: leader)) leads, \(entry.testDescription), \(party): \(complaint)")
            }
          }
          // The call has made another member the leader.
          if entry.call.method == "TransferLeadership" { try await domain.cluster.transferLeadership(to: leader) }
        }
      }
    }
  }
}
