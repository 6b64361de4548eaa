// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestDomains
import Testing
import Trust

@Suite("Certificate renewal")
struct CertificateRenewalTests {
  private let domain: TestDomain
  private let keys = PrincipalKeys()
  /// Years after everything created at `now` has expired.
  private let later = now + 5 * 365 * 86_400

  init() throws { self.domain = try TestDomain() }

  private func file(by authority: CertificateAuthority) throws -> CredentialFile {
    try authority.issueCredentialFile(
      .process, at: path("/site/node1"),
      request: CredentialRequest(
        keys: self.keys, addresses: [NetworkAddress(parsing: "node1.example:7777")], issuedAtMilliseconds: 1),
      services: [.sector], validity: day, serial: 7, issuedAtMilliseconds: 1)
  }

  @Test("An expired principal gets new certificates for the same key, and nothing else changes")
  func expired() throws {
    let old = try self.file(by: self.domain.makeAuthority("/site"))
    #expect(throws: TrustError.expired) { try old.verify(with: self.domain.verifier, at: self.later) }
    let new = try self.domain.authority.renew(old, at: self.later)
    let verified = try new.verify(with: self.domain.verifier, at: self.later)
    #expect(verified.credential.verifyingKey == self.keys.signing.verifyingKey)
    #expect(verified.credential.path == path("/site/node1") && verified.credential.kind == .process)
    #expect(new.claims == old.claims && new.addresses == old.addresses)
    let years = verified.credential.notAfter.timeIntervalSince(self.later) / 86_400 / 365
    #expect(years > 9.9)
  }

  @Test("A renewed certificate needs an authority above, and expires no later than that authority")
  func authorities() throws {
    let old = try self.file(by: self.domain.authority)
    let other = try self.domain.makeAuthority("/other")
    #expect(throws: TrustError.pathNotCovered) { try other.renew(old, at: now) }
    #expect(throws: TrustError.foreignDomain) { try TestDomain().authority.renew(old, at: now) }
    let site = try self.domain.makeAuthority("/site")
    let credential = try self.domain.verifier.verify(try site.renew(old.chain, at: now), at: now)
    #expect(credential.notAfter == day.notAfter)
  }

  @Test("An expired authority becomes valid again with the same key")
  func authority() throws {
    let site = try self.domain.makeAuthority("/site")
    let chain = try #require(site.chain)
    #expect(throws: TrustError.expired) { try self.domain.verifier.verifyAuthority(chain, at: self.later) }
    let renewed = try self.domain.verifier.verifyAuthority(
      try self.domain.authority.renewAuthority(chain, at: self.later), at: self.later)
    #expect(renewed.path == path("/site") && renewed.verifyingKey == site.key.verifyingKey)
  }

  @Test(
    "A renewal request survives copying and pasting its text",
    arguments: [
      ("spaces at the ends", "", "  \n"), ("lines of another system", "", "\r\n"), ("indented", "    ", "\n"),
      ("empty lines between", "", "\n\n"), ("a tab and a hard space", "\t\u{a0}", "\u{a0}\n"),
    ])
  func pasted(_ name: String, before: String, after: String) throws {
    let text = try CredentialRequest(keys: self.keys, issuedAtMilliseconds: 1).pemRepresentation
    let pasted = "\u{feff}" + text.split(separator: "\n").map { before + $0 + after }.joined()
    #expect(try CredentialRequest(pemRepresentation: pasted).verifyingKey == self.keys.signing.verifyingKey, "\(name)")
    let chain = try self.file(by: self.domain.makeAuthority("/site")).chain
    let lines = chain.pemRepresentation.split(separator: "\n").map { before + $0 + after }.joined()
    #expect(try CertificateChain(pemRepresentation: lines) == chain, "\(name)")
  }
}
