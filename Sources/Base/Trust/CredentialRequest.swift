// SPDX-License-Identifier: Apache-2.0

/// A request for a credential, which a principal sends to an authority: its public keys and its addresses, signed with
/// its own key. It names no path, services or kind: the issuer decides these.
///
/// This is our own format and not PKCS #10, because it carries two keys, and one of them cannot sign. Decoding also
/// verifies: the signature proves that the sender holds the signing key and chose the agreement key.
package struct CredentialRequest: Hashable, Sendable {
  package static let byteCountMax = 16 * 1024

  package let verifyingKey: VerifyingKey
  package let agreementKey: AgreementPublicKey
  /// Where the process can be reached; nil for principals that only call.
  package let addresses: SignedAddresses?
  private let signature: BatchSignature

  /// Makes and signs a request. The issuer copies the addresses into the credential file unchanged, with serial 1
  /// unless the caller gives another one.
  package init(
    keys: PrincipalKeys, addresses: [NetworkAddress] = [], addressesSerial: UInt64 = 1, issuedAtMilliseconds: UInt64
  ) throws(TrustError) {
    self.verifyingKey = keys.signing.verifyingKey
    self.agreementKey = keys.agreement.publicKey
    if addresses.isEmpty {
      self.addresses = nil
    } else {
      self.addresses = try CredentialAddresses(
        keyID: keys.signing.verifyingKey.keyID, addresses: addresses, serial: addressesSerial,
        issuedAtMilliseconds: issuedAtMilliseconds
      ).signed(with: keys.signing)
    }
    let unsigned = Self.signedBytes(self.verifyingKey, self.agreementKey, self.addresses)
    self.signature = try keys.signing.sign(Digest32(sha256: unsigned), purpose: .credentialRequest)
  }

  /// Decodes a request and verifies its signature.
  package init(bytes: [UInt8]) throws(TrustError) {
    guard bytes.count <= Self.byteCountMax else { throw .tooLong }
    var outer = try CanonicalReader(bytes, label: Self.encodingLabel)
    let signed = try outer.bytes(countMax: Self.byteCountMax)
    self.signature = try BatchSignature(bytes: outer.bytes(countMax: BatchSignature.byteCountMax))
    try outer.requireAtEnd()
    var reader = try CanonicalReader(signed, label: Self.signedLabel)
    self.verifyingKey = try VerifyingKey(x963Representation: reader.bytes(countMax: 65))
    self.agreementKey = try AgreementPublicKey(x963Representation: reader.bytes(countMax: 65))
    self.addresses = try reader.flag() ? SignedAddresses(from: &reader) : nil
    try reader.requireAtEnd()
    guard
      self.signature.isValid(
        digest: Digest32(sha256: signed), purpose: .credentialRequest, key: self.verifyingKey, cache: nil)
    else { throw .badSignature }
    _ = try self.addresses?.verify(self.verifyingKey)
  }

  /// `CanonicalWriter`'s encoding, version 1, of the signed bytes and the signature.
  package var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(bytes: Self.signedBytes(self.verifyingKey, self.agreementKey, self.addresses))
    writer.write(bytes: self.signature.bytes)
    return writer.bytes
  }

  /// `-----BEGIN BLOCKTREE CREDENTIAL REQUEST-----`, for people to copy.
  package var pemRepresentation: String { PEMLabel.request.block(self.bytes) }

  package init(pemRepresentation: String) throws(PEMFault) {
    self = try PEMText(pemRepresentation).decode(.request) { try CredentialRequest(bytes: $0) }
  }

  private static func signedBytes(
    _ verifyingKey: VerifyingKey, _ agreementKey: AgreementPublicKey, _ addresses: SignedAddresses?
  ) -> [UInt8] {
    var writer = CanonicalWriter(label: Self.signedLabel)
    writer.write(bytes: verifyingKey.x963Representation)
    writer.write(bytes: agreementKey.x963Representation)
    writer.write(addresses == nil ? 0 as UInt8 : 1)
    addresses?.write(to: &writer)
    return writer.bytes
  }

  private static let encodingLabel = "blocktree/credential-request"
  private static let signedLabel = "blocktree/credential-request/signed"
}
