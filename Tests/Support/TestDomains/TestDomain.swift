// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
import Testing
package import Trust

/// A domain for tests that need its root key.
package struct TestDomain: Certifier {
  /// The start of the root certificate's validity. A test may use any later time as the present.
  package static let beginning = Date(timeIntervalSince1970: 1_750_000_000)

  package let authority: CertificateAuthority

  package init() throws {
    self.authority = try CertificateAuthority(newRoot: SigningKey(), at: Self.beginning)
  }
}

/// Issues credentials for tests: a domain, or one of its authorities.
package protocol Certifier {
  var authority: CertificateAuthority { get }
}

extension CertificateAuthority: Certifier {
  package var authority: CertificateAuthority { self }
}

extension Certifier {
  package var root: RootCertificate { self.authority.root }
  package var verifier: ChainVerifier { ChainVerifier(root: self.root) }

  /// Issues a credential.
  ///
  /// - Parameters:
  ///   - keys: the keys of an existing principal that gets another credential; new ones by default.
  ///   - addresses: where a process says that it can be reached.
  package func principal(
    _ kind: VerifiedCredential.PrincipalKind, _ path: String, services: [Service] = [],
    keys: PrincipalKeys = PrincipalKeys(),
    addresses: [NetworkAddress] = [], serial: UInt64 = 1, validity: Validity = .day, device: DeviceClaim? = nil
  ) throws -> TestPrincipal {
    let file = try self.authority.issueCredentialFile(
      kind, at: TreePath(parsing: path),
      request: CredentialRequest(keys: keys, addresses: addresses, issuedAtMilliseconds: 1), services: services,
      validity: validity, serial: serial, issuedAtMilliseconds: 1, device: device)
    return TestPrincipal(keys: keys, file: file, credential: try file.verifyAsOfIssue(with: self.verifier).credential)
  }

  /// Issues a credential for a device of a person.
  package func device(
    _ name: String, of person: TestPrincipal, isLogin: Bool = false, keys: PrincipalKeys = PrincipalKeys(),
    serial: UInt64 = 1
  ) throws -> TestPrincipal {
    guard let claim = DeviceClaim(named: name, of: person.file.claims, isLogin: isLogin) else {
      throw TrustError.malformed
    }
    return try self.principal(.user, claim.path.description, keys: keys, serial: serial, device: claim)
  }

  /// Issues a new authority for a directory.
  package func makeAuthority(
    for directory: String, key: SigningKey = SigningKey(), validity: Validity = .day
  ) throws -> CertificateAuthority {
    let chain = try self.authority.issueAuthority(
      for: TreePath(parsing: directory), key: key.verifyingKey, validity: validity)
    return try CertificateAuthority(key: key, chain: chain, root: self.root, at: validity.notBefore)
  }
}

/// A principal with its keys and credential, which may have expired.
package struct TestPrincipal: Sendable {
  package let keys: PrincipalKeys
  package let file: CredentialFile
  package let credential: VerifiedCredential

  package var path: TreePath { self.credential.path }
  package var key: SigningKey { self.keys.signing }
  package var chain: CertificateChain { self.file.chain }
}

extension Validity {
  /// One day, from now on.
  package static var day: Validity { Validity(from: .now, lifetime: .seconds(86_400)) }
}

/// Parses a path that a test spells out. Fails the test if the path is invalid.
package func path(_ text: String) -> TreePath {
  do {
    return try TreePath(parsing: text)
  } catch {
    Issue.record("\(text) is no path: \(error)")
    return .root
  }
}
