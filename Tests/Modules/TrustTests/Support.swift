// SPDX-License-Identifier: Apache-2.0

import Crypto
import Foundation
import SwiftASN1
import TestDomains
import Testing
import Trust
import X509

/// A fixed time, so that tests do not depend on the clock.
let now = TestDomain.beginning
let day = Validity(from: now, lifetime: .seconds(86_400))

extension TestDomain {
  var rootKey: SigningKey { self.authority.key }
  var domain: DomainID { self.root.domain }

  func place(_ text: String) -> DomainPath {
    DomainPath(domain: self.domain, path: path(text))
  }

  /// Creates an authority for a directory, issued by the root or another authority.
  func makeAuthority(_ text: String, by parent: CertificateAuthority? = nil) throws -> CertificateAuthority {
    try (parent ?? self.authority).makeAuthority(for: text, validity: day)
  }
}

/// A certificate in which any part can be replaced, as an attacker or another program might do. The defaults are
/// valid.
struct Forgery {
  var place: DomainPath
  var issuerKey: Certificate.PrivateKey
  var issuerName: DistinguishedName
  var publicKey: Certificate.PublicKey
  var subject: DistinguishedName
  var validity = day
  var names: [GeneralName]
  var isAuthority = false
  var pathLengthMax: Int?
  var keyUsage: KeyUsage?
  var purposes: [ExtendedKeyUsage.Usage] = [.serverAuth, .clientAuth]
  var constraints: NameConstraints?
  var extra: [Certificate.Extension] = []
  var algorithm = Certificate.SignatureAlgorithm.ecdsaWithSHA256
  var version = Certificate.Version.v3

  init(_ place: DomainPath, key: VerifyingKey, issuer: SigningKey) throws {
    self.place = place
    self.issuerKey = Certificate.PrivateKey(issuer.key)
    self.issuerName = try Self.name(issuer.verifyingKey)
    self.publicKey = Certificate.PublicKey(key.key)
    self.subject = try Self.name(key)
    self.names = [.uniformResourceIdentifier(place.uri), .dnsName(place.dnsName)]
  }

  /// Creates an authority certificate with valid defaults.
  static func authority(_ place: DomainPath, key: VerifyingKey, issuer: SigningKey) throws -> Forgery {
    var forgery = try Forgery(place, key: key, issuer: issuer)
    forgery.isAuthority = true
    forgery.purposes = []
    forgery.constraints = Self.constraints(place.dnsName)
    return forgery
  }

  static func constraints(_ name: String) -> NameConstraints {
    NameConstraints(
      permittedSubtrees: [.dnsName(name)],
      excludedSubtrees: [
        .ipAddress(ASN1OctetString(contentBytes: ArraySlice(repeating: 0, count: 8))),
        .ipAddress(ASN1OctetString(contentBytes: ArraySlice(repeating: 0, count: 32))),
      ])
  }

  static func name(_ key: VerifyingKey) throws -> DistinguishedName {
    let id = DomainID(digest: key.keyID).description
    return try DistinguishedName {
      OrganizationName("Blocktree")
      CommonName(id)
    }
  }

  func make() throws -> [UInt8] {
    var extensions = Certificate.Extensions()
    let basic: BasicConstraints =
      self.isAuthority ? .isCertificateAuthority(maxPathLength: self.pathLengthMax) : .notCertificateAuthority
    try extensions.append(Certificate.Extension(basic, critical: true))
    let usage = self.keyUsage ?? (self.isAuthority ? KeyUsage(keyCertSign: true) : KeyUsage(digitalSignature: true))
    try extensions.append(Certificate.Extension(usage, critical: true))
    if !self.purposes.isEmpty {
      try extensions.append(Certificate.Extension(ExtendedKeyUsage(self.purposes), critical: false))
    }
    if let constraints { try extensions.append(Certificate.Extension(constraints, critical: true)) }
    try extensions.append(Certificate.Extension(SubjectAlternativeNames(self.names), critical: false))
    for item in self.extra { try extensions.append(item) }
    let certificate = try Certificate(
      version: self.version, serialNumber: Certificate.SerialNumber(), publicKey: self.publicKey,
      notValidBefore: self.validity.notBefore, notValidAfter: self.validity.notAfter, issuer: self.issuerName,
      subject: self.subject, signatureAlgorithm: self.algorithm, extensions: extensions,
      issuerPrivateKey: self.issuerKey)
    var serializer = DER.Serializer()
    try serializer.serialize(certificate)
    return serializer.serializedBytes
  }

  func chain(_ above: CertificateChain? = nil) throws -> CertificateChain {
    try CertificateChain([self.make()] + (above?.certificates ?? []))
  }
}
