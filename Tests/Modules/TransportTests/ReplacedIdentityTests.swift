// SPDX-License-Identifier: Apache-2.0

import TestDomains
import Testing
import Transport
import Trust

@Suite("Replacing a certificate", .timeLimit(.minutes(15)))
struct ReplacedIdentityTests {
  @Test("New connections use the new certificate, and open ones continue")
  func replaced() async throws {
    let domain = try TestDomain()
    let security = try TransportSecurity(root: domain.root, identity: domain.identity(.user, "/ann"))
    try await withServer(TransportSecurity(root: domain.root, identity: domain.identity(.process, "/node1"))) {
      server in
      func callers() -> Set<String> {
        Set(server.connections.identities.compactMap { $0.caller.credential.map { "\($0.path)" } })
      }
      try await dialer(security).withConnection(to: server.address) { _ in
        #expect(callers() == ["/ann"])
        try security.replaceIdentity(domain.identity(.user, "/bob"))
        try await dialer(security).withConnection(to: server.address) { _ in #expect(callers() == ["/ann", "/bob"]) }
      }
    }
  }
}
