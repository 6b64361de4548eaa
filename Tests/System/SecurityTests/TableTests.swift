// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import GRPCCore
import TestSupport
import Testing
import Transport

/// One row, with the call that it is about.
struct TableCase: Sendable, CustomTestStringConvertible {
  let call: SchemaCall
  let row: Row

  var testDescription: String { "\(self.call.name): \(self.row.what)" }

  static let all: [TableCase] = (Table.calls + Table.inSharedFolders).flatMap { rows in
    SchemaCall.named(rows.name).map { call in rows.rows.map { TableCase(call: call, row: $0) } } ?? []
  }
}

@Suite("The table of calls", .needsMake)
struct TableCompletenessTests {
  @Test("the table has each call of the schema and each operation of a session, and nothing else")
  func isComplete() {
    let known = Set(Table.calls.filter { !$0.rows.isEmpty }.map(\.name))
    #expect(Set(SchemaCall.all.map(\.name)).symmetricDifference(known).sorted() == [])
    #expect(Table.calls.count == known.count)
    for operation in SchemaOperation.all {
      let call = SchemaCall.all.first { $0.service == operation.service && $0.request == operation.request }
      #expect(call != nil, "\(operation.request) of a session stands for no call")
    }
    // Both lists would match if they were empty.
    #expect(SchemaCall.all.count > 60 && SchemaOperation.all.count > 16)
  }
}

/// Tests ``Table`` in a domain of whole nodes.
@Suite(
  "No call gives more than the filesystem service", .needsMake, .serialized, .sharingDomain, .timeLimit(.minutes(30)))
struct TableTests {
  @Test("each caller gets what the table allows, by each way to make the call", arguments: TableCase.all)
  func holds(_ entry: TableCase) async throws {
    let domain = try Domain.current
    for way in Way.allCases where Way.all(to: entry.call).contains(way) {
      // Callers that fail in the handshake need not try the other ways.
      for party in way == .call ? Party.allCases : Party.columns {
        let outcome = try await Self.attempt(entry, as: party, by: way, in: domain)
        if let complaint = entry.row.complaint(about: outcome, for: party, by: way, of: entry.call) {
          Issue.record("\(party), \(way.rawValue): \(complaint)")
        }
      }
    }
  }

  static func attempt(
    _ entry: TableCase, as party: Party, by way: Way, in domain: Domain
  ) async throws -> Outcome {
    let use = "\(entry.testDescription), \(way)"
    let visit = Visit(domain: domain, party: party, call: entry.call, way: way, door: entry.row.door, use: use)
    var outcome = try await entry.row.attempt(visit)
    // The server may be closing the connection, for example of a removed credential, before the call has begun. That
    // says nothing about the call, so try again.
    for _ in 0..<10 {
      guard case .refused(let details) = outcome.answer, details.reason == "CALL_NOT_BEGUN" else { break }
      outcome = try await entry.row.attempt(visit)
    }
    // Do not reuse a file that the call may have changed.
    if case .given = outcome.answer { domain.forget(use) }
    if outcome.hasChanged == true { domain.forget(use) }
    return outcome
  }

  @Test("an anonymous caller learns nothing once the root directory is closed to others")
  func closedRoot() async throws {
    let domain = try Domain.current
    let mode = try await domain.rootOwner.stat("/").mode
    try await domain.rootOwner.setAttributes("/", AttributeChanges(mode: 0o750))
    // An anonymous caller may join with the code of an invitation, and must be able to check the node.
    let open = Table.everyServer.map(\.name) + ["blocktree.v1.InvitationService/Join", Table.nodeProof]
    for entry in TableCase.all where !open.contains(entry.call.name) {
      let outcome = try await Self.attempt(entry, as: .anonymous, by: .call, in: domain)
      switch outcome.answer {
      case .refused(let details) where details.code == .permissionDenied: break
      // A session without an operation.
      case .given(let bytes) where bytes.isEmpty: break
      default: Issue.record("\(entry.testDescription): \(outcome)")
      }
    }
    try await domain.rootOwner.setAttributes("/", AttributeChanges(mode: mode))
  }
}
