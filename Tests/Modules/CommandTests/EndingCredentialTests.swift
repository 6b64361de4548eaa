// SPDX-License-Identifier: Apache-2.0

import Administration
import BlocktreeClient
import Foundation
import TestDomains
import Testing
import Trust

@Suite("The doctor's warnings about stored credentials")
struct EndingCredentialTests {
  private static let start = Date(timeIntervalSince1970: 1_800_000_000)
  private let domain: TestDomain

  init() throws { self.domain = try TestDomain() }

  private func principal(
    _ path: String, days: Int, kind: VerifiedCredential.PrincipalKind = .user, device: DeviceClaim? = nil
  ) throws -> TestPrincipal {
    try self.domain.principal(
      kind, path, validity: Validity(from: Self.start, lifetime: .seconds(days * 86_400)), device: device)
  }

  private func device(_ name: String, of user: TestPrincipal, days: Int) throws -> TestPrincipal {
    let claim = try #require(DeviceClaim(named: name, of: user.file.claims, isLogin: name == "web"))
    return try self.principal("\(claim.path)", days: days, device: claim)
  }

  private func findings(_ principals: [TestPrincipal], onDay day: Int64) -> [Finding] {
    var facts = DomainFacts(
      now: Timestamp(seconds: 1_800_000_000 + day * 86_400, fraction: 0), release: "1.0.0",
      processes: [.init(path: "/node1", addresses: [], answer: .failure(.noAddress))])
    (facts.caller, facts.credentials) = ("/owner", principals.map(\.credential))
    return Diagnosis(facts).findings.filter { $0.manual == "docs/operating.md#renew-certificates" }
  }

  @Test("Each kind of credential is named once, with the command that renews it")
  func kinds() throws {
    let (ann, bob) = (try self.principal("/ann", days: 3_650), try self.principal("/bob", days: 365))
    let carol = try self.principal("/carol", days: 365)
    let all = [
      ann, try self.device("pc", of: ann, days: 365), try self.device("web", of: ann, days: 366), bob, carol,
      try self.device("web", of: carol, days: 3_650), try self.principal("/node1", days: 365, kind: .process),
      try self.principal("/owner", days: 365), try self.principal("/shop", days: 365, kind: .process),
    ]
    #expect(self.findings(all, onDay: 330).isEmpty)
    let found = self.findings(all, onDay: 360)
    #expect(
      found.map(\.problem) == [
        "the logins /ann@web and /carol@web end between 2028-01-15 and 2028-01-16",
        "the credentials of /ann@pc, /bob and /shop end on 2028-01-15",
      ])
    #expect(found.first?.command == "btrpc login renew /ann /carol")
  }

  @Test("The warning becomes a remark a month after the end")
  func stages() throws {
    let guest = [try self.principal("/guest", days: 9)]
    let severities = [2, 7, 20, 50].map { self.findings(guest, onDay: $0).map(\.severity) }
    #expect(severities == [[], [.warning], [.warning], [.info]])
  }
}
