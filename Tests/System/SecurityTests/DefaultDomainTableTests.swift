// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing

/// Tests ``Table`` in a private domain, where modes count for a user only below a directory that names the user.
@Suite("The table of calls in a default domain", .needsMake, .serialized, .timeLimit(.minutes(30)))
struct DefaultDomainTableTests {
  /// The rows that the table allows to all users only because of the modes in `/shop`.
  private static let allowedByMode: Set<String> = [
    "a file in an open directory", "with a lease, in an open directory", "a file for everybody",
    "a file for members of the domain", "to read, for everybody", "the times of a file that all may write",
    "of a file for everybody", "to a file that all may read", "checks a private file in an open directory",
  ]

  private static let users: [Party] = [.rootOwner, .directoryOwner, .person, .keyHolder, .guest, .device, .login]

  @Test("modes alone give users nothing, and with grants to the group / they get what the table allows")
  func atRoot() async throws {
    #expect(Self.allowedByMode.subtracting(TableCase.all.map(\.row.what)).isEmpty)
    let entries = Quick.sample(TableCase.all.count / 4, of: TableCase.all)
    try await Domain.with(isSharing: true, kind: .defaultDomain) {
      let domain = try Domain.current
      for entry in entries {
        for party in Party.columns where Self.isRefused(entry, to: party) {
          for way in party == .person ? Way.all(to: entry.call) : [.call] {
            try await Self.check(entry, as: party, by: way, expected: .no)
          }
        }
      }
      for path in ["/shop", "/site", "/vault"] {
        try await domain.rootOwner.grant(path, to: "/", isGroup: true, permission: 5)
      }
      for entry in entries {
        for party in Self.users { try await Self.check(entry, as: party, by: .call) }
      }
    }
  }

  @Test("a site gives users nothing by modes alone, and opens its files after a grant")
  func inSite() async throws {
    try await Domain.with(isSharing: true, kind: .defaultDomainAtSite) {
      let domain = try Domain.current
      let calls = ["FilesystemService/", "SectorService/ReadRecords", "SectorService/ReadSectors"]
      let entries = TableCase.all.filter { entry in calls.contains { entry.call.name.contains($0) } }
      for entry in entries {
        for party in [Party.person, .keyHolder, .guest, .anonymous] where Self.isRefused(entry, to: party) {
          let outcome = try await TableTests.attempt(entry, as: party, by: .call, in: domain)
          // The site redirects calls about paths outside it, so any refusal counts.
          if case .refused(let details) = outcome.answer, outcome.hasChanged != true,
            !"\(details)".contains(Domain.secret)
          {
            continue
          }
          Issue.record("\(entry.testDescription), \(party): should be refused: \(outcome)")
        }
      }
      try await domain.rootOwner.grant("/shop", to: "/", isGroup: true, permission: 5)
      // Snapshots and transactions do not work in a site's top directory.
      let opened = entries.filter {
        Self.allowedByMode.contains($0.row.what) && !["ReadFiles", "Transact"].contains($0.call.method)
      }
      let first = try #require(opened.first)
      try await eventually("the site knows of the grant") {
        let outcome = try await TableTests.attempt(first, as: .person, by: .call, in: domain)
        return first.row.complaint(about: outcome, for: .person, by: .call, of: first.call) == nil
      }
      for entry in opened {
        for party in [Party.person, .guest] { try await Self.check(entry, as: party, by: .call) }
      }
    }
  }

  /// Whether a call must be refused as long as `/shop` is granted to no user.
  private static func isRefused(_ entry: TableCase, to party: Party) -> Bool {
    let isStranger = [Party.person, .keyHolder, .guest, .anonymous].contains(party)
    return entry.row.cells[party] == .no || isStranger && Self.allowedByMode.contains(entry.row.what)
  }

  private static func check(_ entry: TableCase, as party: Party, by way: Way, expected: Cell? = nil) async throws {
    let outcome = try await TableTests.attempt(entry, as: party, by: way, in: Domain.current)
    if let complaint = entry.row.complaint(about: outcome, for: party, by: way, of: entry.call, expected: expected) {
      Issue.record("\(entry.testDescription), \(party), \(way.rawValue): \(complaint)")
    }
  }
}
