// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import FoundationEssentials
internal import SwiftASN1
internal import X509

/// The contents of our certificates. Certificates are made and checked only here.
///
/// Every certificate names its path twice: by URI, for our own verifier, and by a DNS name, for ordinary TLS stacks. An
/// authority carries a critical name constraint: DNS names below it must end in its own, and it certifies no IP
/// addresses. So ordinary TLS stacks refuse names in sibling directories, as we do. URIs have no constraint: the few
/// stacks that check them expect hosts that are DNS names, and our host is the domain for all.
///
/// Subject and issuer are derived from the keys. A certificate that is issued again for the same key, with other bytes
/// or another validity, replaces the old one; another key has another name.
enum CertificateProfile {
  /// The kind of subject that a certificate is for.
  enum Role: Hashable {
    /// May issue for its directory and below. The length limits how many more authorities may be below it in a chain;
    /// nil for no limit.
    case authority(pathLengthMax: Int?)
    case credential(VerifiedCredential.PrincipalKind)
  }

  /// The extension that holds a ``DeviceClaim``. It is not critical, so that ordinary TLS stacks accept it. The
  /// identifier is a UUID in small parts, because Go cannot parse the large numbers below 2.25.
  static let deviceExtensionID: ASN1ObjectIdentifier = [
    1, 2, 840, 113_556, 1, 8_000, 2_554, 46_234, 63_458, 52_037, 18_338, 40_929, 10_233_356, 4_459_857,
  ]

  static func makeCertificate(
    _ role: Role, place: DomainPath, key: VerifyingKey, issuer: SigningKey, validity: Validity,
    device: DeviceClaim? = nil
  ) throws(TrustError) -> [UInt8] {
    do {
      var extensions = try self.extensions(role, place: place, key: key, issuer: issuer.verifyingKey)
      if let device {
        var value = DER.Serializer()
        try value.serialize(ASN1OctetString(contentBytes: device.bytes[...]))
        try extensions.append(
          Certificate.Extension(oid: self.deviceExtensionID, critical: false, value: value.serializedBytes[...]))
      }
      let certificate = try Certificate(
        version: .v3,
        serialNumber: Certificate.SerialNumber(),
        publicKey: Certificate.PublicKey(key.key),
        notValidBefore: validity.notBefore,
        notValidAfter: validity.notAfter,
        issuer: self.name(of: issuer.verifyingKey),
        subject: self.name(of: key),
        signatureAlgorithm: .ecdsaWithSHA256,
        extensions: extensions,
        issuerPrivateKey: Certificate.PrivateKey(issuer.key))
      var serializer = DER.Serializer()
      try serializer.serialize(certificate)
      return serializer.serializedBytes
    } catch {
      throw .cryptographicFailure
    }
  }

  static func name(of key: VerifyingKey) throws -> DistinguishedName {
    // 52 characters without a dot, which no TLS stack can mistake for a host name.
    try DistinguishedName {
      OrganizationName("Blocktree")
      CommonName(Base32.encode(key.keyID.bytes))
    }
  }

  private static func extensions(
    _ role: Role, place: DomainPath, key: VerifyingKey, issuer: VerifyingKey
  ) throws -> Certificate.Extensions {
    var extensions = Certificate.Extensions()
    switch role {
    case .authority(let pathLengthMax):
      try extensions.append(
        Certificate.Extension(BasicConstraints.isCertificateAuthority(maxPathLength: pathLengthMax), critical: true))
      try extensions.append(Certificate.Extension(KeyUsage(keyCertSign: true), critical: true))
      try extensions.append(self.nameConstraints(place))
    case .credential(let kind):
      try extensions.append(Certificate.Extension(BasicConstraints.notCertificateAuthority, critical: true))
      try extensions.append(Certificate.Extension(KeyUsage(digitalSignature: true), critical: true))
      try extensions.append(Certificate.Extension(ExtendedKeyUsage(self.usages(kind)), critical: false))
    }
    let names: [GeneralName] = [.uniformResourceIdentifier(place.uri), .dnsName(place.dnsName)]
    try extensions.append(Certificate.Extension(SubjectAlternativeNames(names), critical: false))
    try extensions.append(
      Certificate.Extension(SubjectKeyIdentifier(keyIdentifier: self.keyIdentifier(key)), critical: false))
    try extensions.append(
      Certificate.Extension(AuthorityKeyIdentifier(keyIdentifier: self.keyIdentifier(issuer)), critical: false))
    return extensions
  }

  static func nameConstraints(_ place: DomainPath) throws -> Certificate.Extension {
    let everyIPv4Address = ASN1OctetString(contentBytes: ArraySlice(repeating: 0, count: 8))
    let everyIPv6Address = ASN1OctetString(contentBytes: ArraySlice(repeating: 0, count: 32))
    return try Certificate.Extension(
      NameConstraints(
        permittedSubtrees: [.dnsName(place.dnsName)],
        excludedSubtrees: [.ipAddress(everyIPv4Address), .ipAddress(everyIPv6Address)]),
      critical: true)
  }

  private static func usages(_ kind: VerifiedCredential.PrincipalKind) -> [ExtendedKeyUsage.Usage] {
    switch kind {
    case .process: [.serverAuth, .clientAuth]
    case .user: [.clientAuth]
    }
  }

  private static func keyIdentifier(_ key: VerifyingKey) -> ArraySlice<UInt8> {
    key.keyID.bytes.prefix(20)
  }
}

/// One certificate that follows our profile. Its signature has not been checked yet.
struct ParsedCertificate {
  let domainPath: DomainPath
  let role: CertificateProfile.Role
  let key: VerifyingKey
  let validity: Validity
  let device: DeviceClaim?
  private let certificate: Certificate

  /// Parses a certificate.
  ///
  /// - Parameter domain: the domain that the certificate must name, or `foreignDomain` is thrown. If nil, the
  ///   certificate must name the domain of its own key, as the root's certificate does.
  init(der: [UInt8], domain: DomainID?) throws(TrustError) {
    guard let certificate = try? Certificate(derEncoded: der), Self.isSignatureByteAligned(der) else {
      throw .malformed
    }
    guard certificate.version == .v3 else { throw .malformed }
    guard certificate.signatureAlgorithm == .ecdsaWithSHA256,
      let publicKey = P256.Signing.PublicKey(certificate.publicKey)
    else { throw .unsupportedAlgorithm }
    self.certificate = certificate
    self.key = VerifyingKey(publicKey)
    self.validity = Validity(notBefore: certificate.notValidBefore, notAfter: certificate.notValidAfter)
    self.domainPath = try Self.domainPath(in: certificate, domain: domain ?? DomainID(rootKey: self.key))
    self.role = try Self.role(of: certificate, place: self.domainPath)
    self.device = try Self.device(in: certificate, role: self.role, at: self.domainPath.path)
    guard certificate.subject == (try? CertificateProfile.name(of: self.key)) else { throw .wrongName }
  }

  /// Throws unless `issuer` signed this certificate and is the issuer that it names.
  func requireIssued(by issuer: VerifyingKey) throws(TrustError) {
    guard self.certificate.issuer == (try? CertificateProfile.name(of: issuer)) else { throw .wrongName }
    let key = Certificate.PublicKey(issuer.key)
    guard key.isValidSignature(self.certificate.signature, for: self.certificate) else { throw .badSignature }
  }

  private static func domainPath(in certificate: Certificate, domain: DomainID) throws(TrustError) -> DomainPath {
    guard let names = try? certificate.extensions.subjectAlternativeNames else { throw .malformed }
    // Accept exactly one URI and one DNS name: nothing would check a further name.
    guard names.count == 2, case .uniformResourceIdentifier(let uri)? = names.first,
      case .dnsName(let dnsName)? = names.last
    else { throw .malformed }
    guard let place = try? DomainPath(canonical: uri) else { throw .malformed }
    guard place.domain == domain else { throw .foreignDomain }
    guard dnsName.utf8.elementsEqual(place.dnsName.utf8) else { throw .wrongName }
    return place
  }

  private static func device(
    in certificate: Certificate, role: CertificateProfile.Role, at path: TreePath
  ) throws(TrustError) -> DeviceClaim? {
    guard let item = certificate.extensions[oid: CertificateProfile.deviceExtensionID] else { return nil }
    guard role == .credential(.user), let value = try? ASN1OctetString(derEncoded: item.value) else { throw .malformed }
    return try DeviceClaim(bytes: Array(value.bytes), at: path)
  }

  private static func role(
    of certificate: Certificate, place: DomainPath
  ) throws(TrustError) -> CertificateProfile.Role {
    let extensions = certificate.extensions
    let known: [ASN1ObjectIdentifier] = [
      .X509ExtensionID.basicConstraints, .X509ExtensionID.keyUsage, .X509ExtensionID.extendedKeyUsage,
      .X509ExtensionID.nameConstraints, .X509ExtensionID.subjectAlternativeName,
    ]
    for item in extensions where item.critical && !known.contains(item.oid) { throw .unknownCriticalExtension }
    guard let constraints = try? extensions.basicConstraints, let usage = try? extensions.keyUsage else {
      throw .malformed
    }
    switch constraints {
    case .isCertificateAuthority(let pathLengthMax):
      guard usage.keyCertSign else { throw .notAuthority }
      guard place.path.depth <= DomainPath.authorityDirectoryDepthMax else { throw .authorityTooDeep }
      guard let expected = try? CertificateProfile.nameConstraints(place),
        extensions[oid: .X509ExtensionID.nameConstraints] == expected
      else { throw .wrongName }
      return .authority(pathLengthMax: pathLengthMax)
    case .notCertificateAuthority:
      guard usage.digitalSignature, !usage.keyCertSign, let purposes = try? extensions.extendedKeyUsage
      else { throw .notCredential }
      let isServer = purposes.contains(.serverAuth)
      guard purposes.contains(.clientAuth), purposes.count == (isServer ? 2 : 1) else { throw .notCredential }
      return .credential(isServer ? .process : .user)
    }
  }

  /// Whether the signature's BIT STRING has no unused bits (X.690, 8.6.2.2). The parser accepts unused bits, which
  /// would allow several encodings of one certificate; OpenSSL refuses them.
  private static func isSignatureByteAligned(_ der: [UInt8]) -> Bool {
    guard let root = try? DER.parse(der), case .constructed(let parts) = root.content else { return false }
    let list = Array(parts)
    guard list.count == 3, let signature = try? ASN1BitString(derEncoded: list[2]) else { return false }
    return signature.paddingBits == 0
  }
}
