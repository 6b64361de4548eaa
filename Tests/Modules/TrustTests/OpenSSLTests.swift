// SPDX-License-Identifier: Apache-2.0

import Crypto
import Foundation
import SwiftASN1
import TestDomains
import TestSupport
import Testing
import Trust
import X509

/// An ordinary TLS library that does not know paths must reach the same verdicts by DNS names.
@Suite(
  "OpenSSL", .needs("openssl"), .timeLimit(.minutes(15)))
struct OpenSSLTests {
  let domain: TestDomain
  let site: CertificateAuthority
  let other: CertificateAuthority
  let openssl: OpenSSL
  let key = SigningKey()

  init() throws {
    self.domain = try TestDomain()
    self.site = try self.domain.makeAuthority("/a", by: try self.domain.makeAuthority("/"))
    self.other = try self.domain.makeAuthority("/b")
    self.openssl = try OpenSSL(root: self.domain.root)
  }

  @Test("OpenSSL accepts a process by its DNS name, at any depth")
  func accepts() async throws {
    let deep = "/a/1/2/3/4/5/6/7/8/9/10/11"
    let site9 = try domain.makeAuthority("/a/1/2/3/4/5/6/7/8", by: site)
    for (authority, text) in [
      (domain.authority, "/n"), (site, "/a/n"), (site, "/a/ä b/%/n"), (site, deep), (site9, deep),
    ] {
      let chain = try authority.issueCredential(.process, at: path(text), key: key.verifyingKey, validity: day)
      let name = domain.place(text).dnsName
      let result = try await openssl.verify(chain, ["-verify_hostname", name, "-purpose", "sslserver", "-x509_strict"])
      #expect(result.isAccepted, "\(text): \(result.text)")
      let wrong = try await openssl.verify(chain, ["-verify_hostname", domain.place("/a/m").dnsName])
      #expect(!wrong.isAccepted && wrong.text.contains("hostname mismatch"))
      let client = try await openssl.verify(chain, ["-purpose", "sslclient", "-x509_strict"])
      #expect(client.isAccepted, "\(client.text)")
    }
  }

  @Test("OpenSSL accepts a user as a client, but not as a server")
  func users() async throws {
    let chain = try site.issueCredential(.user, at: path("/a/u"), key: key.verifyingKey, validity: day)
    #expect(try await openssl.verify(chain, ["-purpose", "sslclient"]).isAccepted)
    #expect(try await !openssl.verify(chain, ["-purpose", "sslserver"]).isAccepted)
  }

  @Test("OpenSSL refuses a name that a sibling directory's authority certified")
  func sibling() async throws {
    let good = domain.place("/a/n")
    var leaf = try Forgery(good, key: key.verifyingKey, issuer: other.key)
    var result = try await openssl.verify(leaf.chain(other.chain), ["-verify_hostname", good.dnsName])
    #expect(!result.isAccepted && result.text.contains("permitted subtree violation"), "\(result.text)")
    // Repeat it with an allowed path in the URI, which is the only name that OpenSSL ignores.
    leaf.names = [.uniformResourceIdentifier(domain.place("/b/n").uri), .dnsName(good.dnsName)]
    result = try await openssl.verify(leaf.chain(other.chain), ["-verify_hostname", good.dnsName])
    #expect(!result.isAccepted && result.text.contains("permitted subtree violation"), "\(result.text)")
    // Repeat it with an IP address, for clients that check the address instead of a name.
    leaf.names = [.dnsName(domain.place("/b/n").dnsName), .ipAddress(ASN1OctetString(contentBytes: [127, 0, 0, 1]))]
    result = try await openssl.verify(leaf.chain(other.chain), ["-verify_ip", "127.0.0.1"])
    #expect(!result.isAccepted && result.text.contains("excluded subtree violation"), "\(result.text)")
    // Repeat it through an intermediate authority that gives itself wider constraints.
    let between = SigningKey()
    var wide = try Forgery.authority(domain.place("/b/c"), key: between.verifyingKey, issuer: other.key)
    wide.constraints = nil
    let below = try Forgery(good, key: key.verifyingKey, issuer: between)
    result = try await openssl.verify(below.chain(wide.chain(other.chain)), ["-verify_hostname", good.dnsName])
    #expect(!result.isAccepted && result.text.contains("permitted subtree violation"), "\(result.text)")
    // The authority can certify names of its own directory, so the refusals above have no other cause.
    let own = try Forgery(domain.place("/b/n"), key: key.verifyingKey, issuer: other.key)
    result = try await openssl.verify(own.chain(other.chain), ["-verify_hostname", domain.place("/b/n").dnsName])
    #expect(result.isAccepted, "\(result.text)")
  }

  @Test("OpenSSL refuses a credential as an authority, expired certificates and other domains")
  func others() async throws {
    let chain = try site.issueCredential(.process, at: path("/a/n"), key: key.verifyingKey, validity: day)
    let below = try Forgery(domain.place("/a/n/x"), key: SigningKey().verifyingKey, issuer: key)
    #expect(try await !openssl.verify(below.chain(chain)).isAccepted)
    #expect(try await !openssl.verify(chain, at: day.notAfter + 1).isAccepted)
    let foreign = try TestDomain().authority.issueCredential(
      .process, at: path("/a/n"), key: key.verifyingKey, validity: day)
    #expect(try await !openssl.verify(foreign).isAccepted)
  }

  @Test("OpenSSL reads the first key of a key file")
  func keyFile() async throws {
    let keys = PrincipalKeys()
    let file = openssl.directory.path + "/principal"
    try KeyFile.create(keys, at: file)
    let result = try await openssl.run(["pkey", "-in", file, "-pubout", "-outform", "DER"])
    #expect(Array(result.bytes) == Array(keys.signing.verifyingKey.key.derRepresentation))
  }
}

struct OpenSSL {
  static let path = "/usr/bin/openssl"

  let directory: Scratch
  private let root: String

  init(root: RootCertificate) throws {
    self.directory = try Scratch()
    self.root = self.directory.path + "/root.pem"
    try Data(root.pemRepresentation.utf8).write(to: URL(fileURLWithPath: self.root))
  }

  func verify(_ chain: CertificateChain, at time: Date = now, _ arguments: [String] = []) async throws -> Program.End {
    let leaf = self.directory.path + "/leaf.pem"
    let above = self.directory.path + "/above.pem"
    try Data(CertificateChain([chain.certificates[0]]).pemRepresentation.utf8).write(to: URL(fileURLWithPath: leaf))
    var untrusted: [String] = []
    if chain.certificates.count > 1 {
      let rest = try CertificateChain(Array(chain.certificates.dropFirst()))
      try Data(rest.pemRepresentation.utf8).write(to: URL(fileURLWithPath: above))
      untrusted = ["-untrusted", above]
    }
    let start = ["verify", "-no-CApath", "-no-CAstore", "-CAfile", self.root]
    return try await self.run(
      start + ["-attime", "\(Int(time.timeIntervalSince1970))"] + untrusted + arguments + [leaf])
  }

  func verify(_ chain: CertificateChain, _ arguments: [String]) async throws -> Program.End {
    try await self.verify(chain, at: now, arguments)
  }

  func run(_ arguments: [String]) async throws -> Program.End { try await Program.run(Self.path, arguments) }
}

extension Program.End {
  fileprivate var isAccepted: Bool { self.status == 0 }
  fileprivate var text: String { self.output + self.errors }
}
