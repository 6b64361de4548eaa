// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

/// The part of a credential file that an authority signs: the key at a path, the key for sealing readcaps to the
/// principal, and the services that it may host.
package struct CredentialClaims: Hashable, Sendable {
  package let domainPath: DomainPath
  /// The id of the signing key that the certificate binds to the path.
  package let keyID: Digest32
  package let agreementKey: AgreementPublicKey
  /// The services that the principal may host, in ascending order and without duplicates.
  package let services: [Service]
  /// Increases with each new version; the version with the higher serial counts.
  package let serial: UInt64
  /// Milliseconds since 1970, for people to read. The serial decides the order.
  package let issuedAtMilliseconds: UInt64

  package init(
    place: DomainPath, keyID: Digest32, agreementKey: AgreementPublicKey, services: some Sequence<Service>,
    serial: UInt64, issuedAtMilliseconds: UInt64
  ) throws(TrustError) {
    self.domainPath = place
    self.keyID = keyID
    self.agreementKey = agreementKey
    self.services = Set(services).sorted()
    guard self.services.count <= Service.countMax else { throw .tooLong }
    self.serial = serial
    self.issuedAtMilliseconds = issuedAtMilliseconds
  }

  /// The id by which readcaps name ``agreementKey``.
  package var agreementKeyID: Digest32 { Digest32(sha256: self.agreementKey.x963Representation) }

  /// `CanonicalWriter`'s encoding, version 1, of: path (URI), key id, agreement key, services, serial, time.
  package var signedBytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(self.domainPath.uri)
    writer.write(self.keyID)
    writer.write(bytes: self.agreementKey.x963Representation)
    writer.write(count: self.services.count)
    for service in self.services { writer.write(service.name) }
    writer.write(self.serial)
    writer.write(self.issuedAtMilliseconds)
    return writer.bytes
  }

  init(signedBytes: [UInt8]) throws(TrustError) {
    var reader = try CanonicalReader(signedBytes, label: Self.label)
    guard let place = try? DomainPath(canonical: try reader.text(byteCountMax: 3 * TreePath.byteCountMax + 64))
    else { throw .malformed }
    let keyID = try reader.digest()
    let agreementKey = try AgreementPublicKey(x963Representation: reader.bytes(countMax: 65))
    var services: [Service] = []
    for _ in 0..<(try reader.count(max: Service.countMax)) {
      services.append(try Service(reader.text(byteCountMax: Service.byteCountMax)))
    }
    let serial: UInt64 = try reader.integer()
    let issuedAt: UInt64 = try reader.integer()
    try reader.requireAtEnd()
    try self.init(
      place: place, keyID: keyID, agreementKey: agreementKey, services: services, serial: serial,
      issuedAtMilliseconds: issuedAt)
    // A set of services has only one valid encoding.
    guard self.services == services else { throw .malformed }
  }

  /// Part of the signed bytes, so it must not change. The claims were called marks before.
  private static let label = "blocktree/credential-marks"
}

/// The part of a credential file that the process itself signs: the addresses where it can be reached.
package struct CredentialAddresses: Hashable, Sendable {
  /// The id of the signing key. The path is not included: a process does not know it before it has a certificate.
  package let keyID: Digest32
  /// The addresses, in the order in which clients should try them.
  package let addresses: [NetworkAddress]
  /// Increases with each new version; the version with the higher serial counts.
  package let serial: UInt64
  /// Milliseconds since 1970, for people to read. The serial decides the order.
  package let issuedAtMilliseconds: UInt64

  package init(
    keyID: Digest32, addresses: [NetworkAddress], serial: UInt64, issuedAtMilliseconds: UInt64
  ) throws(TrustError) {
    guard addresses.count <= NetworkAddress.countMax else { throw .tooLong }
    self.keyID = keyID
    self.addresses = addresses
    self.serial = serial
    self.issuedAtMilliseconds = issuedAtMilliseconds
  }

  /// `CanonicalWriter`'s encoding, version 1, of: key id, addresses, serial, time.
  package var signedBytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(self.keyID)
    writer.write(count: self.addresses.count)
    for address in self.addresses { writer.write(address.description) }
    writer.write(self.serial)
    writer.write(self.issuedAtMilliseconds)
    return writer.bytes
  }

  init(signedBytes: [UInt8]) throws(TrustError) {
    var reader = try CanonicalReader(signedBytes, label: Self.label)
    let keyID = try reader.digest()
    var addresses: [NetworkAddress] = []
    for _ in 0..<(try reader.count(max: NetworkAddress.countMax)) {
      addresses.append(try NetworkAddress(parsing: reader.text(byteCountMax: NetworkAddress.byteCountMax)))
    }
    let serial: UInt64 = try reader.integer()
    let issuedAt: UInt64 = try reader.integer()
    try reader.requireAtEnd()
    try self.init(keyID: keyID, addresses: addresses, serial: serial, issuedAtMilliseconds: issuedAt)
  }

  private static let label = "blocktree/credential-addresses"

  /// Signs these addresses with the process's own key.
  package func signed(with key: SigningKey) throws(TrustError) -> SignedAddresses {
    guard key.verifyingKey.keyID == self.keyID else { throw .wrongKey }
    let signature = try key.sign(Digest32(sha256: self.signedBytes), purpose: .credentialAddresses)
    return SignedAddresses(addresses: self, signature: signature)
  }
}

/// Addresses with their signature, not yet verified.
package struct SignedAddresses: Hashable, Sendable {
  package let addresses: CredentialAddresses
  package let signature: BatchSignature

  package init(addresses: CredentialAddresses, signature: BatchSignature) {
    self.addresses = addresses
    self.signature = signature
  }

  /// Returns the addresses if the holder of `key` signed them.
  package func verify(_ key: VerifyingKey) throws(TrustError) -> CredentialAddresses {
    guard self.addresses.keyID == key.keyID else { throw .wrongKey }
    let digest = Digest32(sha256: self.addresses.signedBytes)
    guard self.signature.isValid(digest: digest, purpose: .credentialAddresses, key: key, cache: nil)
    else { throw .badSignature }
    return self.addresses
  }

  func write(to writer: inout CanonicalWriter) {
    writer.write(bytes: self.addresses.signedBytes)
    writer.write(bytes: self.signature.bytes)
  }

  init(from reader: inout CanonicalReader) throws(TrustError) {
    self.addresses = try CredentialAddresses(signedBytes: reader.bytes(countMax: CredentialFile.partByteCountMax))
    self.signature = try BatchSignature(bytes: reader.bytes(countMax: BatchSignature.byteCountMax))
  }
}

/// The file at a principal's path in the tree: certificate chain, key-agreement key, services and addresses. It has two
/// signed parts, because an authority decides what a process may do, and the process knows where it can be reached.
/// Nothing in it is secret, and nothing in it is trusted before `verify`.
package struct CredentialFile: Hashable, Sendable {
  package static let byteCountMax = 3 * CertificateChain.byteCountMax
  static let partByteCountMax = 32 * 1024

  /// The principal's own certificate, and those of the authorities above it.
  package let chain: CertificateChain
  package let claims: CredentialClaims
  package let claimsSignature: BatchSignature
  /// The chain of the authority that signed the claims; nil if that authority also issued the credential.
  package let claimsSigner: CertificateChain?
  /// The process's addresses. Nil for users, and until the process has published its addresses.
  package let addresses: SignedAddresses?

  package init(
    chain: CertificateChain, marks: CredentialClaims, marksSignature: BatchSignature, marksSigner: CertificateChain?,
    addresses: SignedAddresses?
  ) {
    self.chain = chain
    self.claims = marks
    self.claimsSignature = marksSignature
    self.claimsSigner = marksSigner
    self.addresses = addresses
  }

  /// The same file with newer addresses.
  package func replacing(addresses: SignedAddresses?) -> CredentialFile {
    CredentialFile(
      chain: self.chain, marks: self.claims, marksSignature: self.claimsSignature, marksSigner: self.claimsSigner,
      addresses: addresses)
  }

  /// The same file with renewed certificates for its key. The claims keep their signature, so this needs no authority.
  package func replacing(chain: CertificateChain, verifier: ChainVerifier) throws(TrustError) -> CredentialFile {
    func renewed(signer: CertificateChain?) throws(TrustError) -> CredentialFile {
      let file: CredentialFile = CredentialFile(
        chain: chain, marks: self.claims, marksSignature: self.claimsSignature, marksSigner: signer,
        addresses: self.addresses)
      _ = try file.verifyAsOfIssue(with: verifier)
      return file
    }
    if let bySameIssuer = try? renewed(signer: nil) { return bySameIssuer }
    let issuer: CertificateChain? = try? CertificateChain(Array(self.chain.certificates.dropFirst()))
    return try renewed(signer: self.claimsSigner ?? issuer ?? CertificateChain(root: verifier.root))
  }

  /// Whether the certificate is for neither a process nor a device, unverified.
  package var isForPerson: Bool {
    guard let der = self.chain.certificates.first,
      let subject = try? ParsedCertificate(der: der, domain: self.claims.domainPath.domain),
      case .credential(.user) = subject.role
    else { return false }
    return subject.device == nil
  }

  /// When the first of its certificates expires, unverified. In the past if one cannot be parsed.
  package var notAfter: Date {
    self.chain.certificates.map {
      (try? ParsedCertificate(der: $0, domain: self.claims.domainPath.domain))?.validity.notAfter ?? .distantPast
    }.min() ?? .distantPast
  }

  /// Verifies that the chain leads to the root, that an authority above the principal signed the claims for this very
  /// key and path, and that the principal signed the addresses.
  package func verify(with verifier: ChainVerifier, at time: Date) throws(TrustError) -> VerifiedCredentialFile {
    let credential = try verifier.verify(self.chain, at: time)
    guard self.claims.domainPath.domain == credential.domain else { throw .foreignDomain }
    guard self.claims.domainPath.path == credential.path else { throw .wrongPath }
    guard self.claims.keyID == credential.keyID else { throw .wrongKey }
    let signer: VerifyingKey
    if let claimsSigner {
      let authority = try verifier.verifyAuthority(claimsSigner, at: time)
      guard authority.path.isAncestor(of: credential.path) else { throw .pathNotCovered }
      signer = authority.verifyingKey
    } else {
      signer = credential.issuerKey
    }
    let digest = Digest32(sha256: self.claims.signedBytes)
    guard self.claimsSignature.isValid(digest: digest, purpose: .credentialClaims, key: signer, cache: nil)
    else { throw .badSignature }
    let addresses = try self.addresses?.verify(credential.verifyingKey)
    return VerifiedCredentialFile(self, credential: credential, marks: self.claims, addressesPart: addresses)
  }

  /// `CanonicalWriter`'s encoding, version 1, of: chain; claims and their signature; a flag and, if set, the chain of
  /// the claims' signer; a flag and, if set, the addresses and their signature.
  package var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(bytes: self.chain.bytes)
    writer.write(bytes: self.claims.signedBytes)
    writer.write(bytes: self.claimsSignature.bytes)
    writer.write(self.claimsSigner == nil ? 0 as UInt8 : 1)
    if let claimsSigner { writer.write(bytes: claimsSigner.bytes) }
    writer.write(self.addresses == nil ? 0 as UInt8 : 1)
    self.addresses?.write(to: &writer)
    return writer.bytes
  }

  package init(bytes: [UInt8]) throws(TrustError) {
    guard bytes.count <= Self.byteCountMax else { throw .tooLong }
    var reader = try CanonicalReader(bytes, label: Self.encodingLabel)
    self.chain = try CertificateChain(bytes: reader.bytes(countMax: 2 * CertificateChain.byteCountMax))
    self.claims = try CredentialClaims(signedBytes: reader.bytes(countMax: Self.partByteCountMax))
    self.claimsSignature = try BatchSignature(bytes: reader.bytes(countMax: BatchSignature.byteCountMax))
    if try reader.flag() {
      self.claimsSigner = try CertificateChain(bytes: reader.bytes(countMax: 2 * CertificateChain.byteCountMax))
    } else {
      self.claimsSigner = nil
    }
    self.addresses = try reader.flag() ? SignedAddresses(from: &reader) : nil
    try reader.requireAtEnd()
  }

  private static let encodingLabel = "blocktree/credential-file"
}

/// The verified contents of a credential file. Only `CredentialFile.verify` makes one.
package struct VerifiedCredentialFile: Hashable, Sendable {
  package let credential: VerifiedCredential
  package let claims: CredentialClaims
  package let addressesPart: CredentialAddresses?
  /// The file with its signatures.
  package let signed: CredentialFile

  fileprivate init(
    _ signed: CredentialFile, credential: VerifiedCredential, marks: CredentialClaims,
    addressesPart: CredentialAddresses?
  ) {
    self.signed = signed
    self.credential = credential
    self.claims = marks
    self.addressesPart = addressesPart
  }

  package var agreementKey: AgreementPublicKey { self.claims.agreementKey }
  /// The services that the process may host. Empty for a user, even if its claims name services.
  package var services: [Service] { self.credential.kind == .process ? self.claims.services : [] }
  package var addresses: [NetworkAddress] { self.addressesPart?.addresses ?? [] }
}

extension CertificateAuthority {
  /// Issues a credential for the request's keys at `path`. Returns its file, with the addresses of the request.
  package func issueCredentialFile(
    _ kind: VerifiedCredential.PrincipalKind, at path: TreePath, request: CredentialRequest,
    services: some Sequence<Service>,
    validity: Validity, serial: UInt64, issuedAtMilliseconds: UInt64, device: DeviceClaim? = nil
  ) throws(TrustError) -> CredentialFile {
    let chain = try self.issueCredential(kind, at: path, key: request.verifyingKey, validity: validity, device: device)
    let marks = try CredentialClaims(
      place: DomainPath(domain: self.domain, path: path), keyID: request.verifyingKey.keyID,
      agreementKey: request.agreementKey, services: services, serial: serial,
      issuedAtMilliseconds: issuedAtMilliseconds)
    return CredentialFile(
      chain: chain, marks: marks, marksSignature: try self.sign(marks), marksSigner: nil, addresses: request.addresses)
  }

  /// The file with new claims (services, agreement key, serial), signed by this authority. The authority must be above
  /// the credential, but need not have issued it.
  package func credentialFileReplacingClaims(
    of file: CredentialFile, with marks: CredentialClaims
  ) throws(TrustError) -> CredentialFile {
    CredentialFile(
      chain: file.chain, marks: marks, marksSignature: try self.sign(marks), marksSigner: self.proofOfAuthority,
      addresses: file.addresses)
  }

  func sign(_ claims: CredentialClaims) throws(TrustError) -> BatchSignature {
    guard claims.domainPath.domain == self.domain else { throw .foreignDomain }
    guard self.path.isAncestor(of: claims.domainPath.path) else { throw .pathNotCovered }
    return try self.key.sign(Digest32(sha256: claims.signedBytes), purpose: .credentialClaims)
  }
}

extension CredentialClaims {
  /// Whether the services are those of a node, which clients may call, and not only those of a program.
  package var namesNodeService: Bool { self.services.contains(.sector) || self.services.contains(.filesystem) }
}
