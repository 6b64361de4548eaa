// SPDX-License-Identifier: Apache-2.0

package import Crypto

/// The private half of a principal's signing key: ECDSA with P-256, because every TLS stack supports it.
package struct SigningKey: Sendable {
  /// The key as the TLS stack needs it. All other code uses the methods of this type.
  package let key: P256.Signing.PrivateKey
  package let verifyingKey: VerifyingKey

  /// A new random key.
  package init() {
    self.init(P256.Signing.PrivateKey())
  }

  package init(_ key: P256.Signing.PrivateKey) {
    self.key = key
    self.verifyingKey = VerifyingKey(key.publicKey)
  }

  /// Decodes a private key from PKCS#8 or SEC 1, DER.
  package init(derRepresentation: [UInt8]) throws(TrustError) {
    do {
      self.init(try P256.Signing.PrivateKey(derRepresentation: derRepresentation))
    } catch {
      throw .malformed
    }
  }

  /// PKCS#8, DER.
  package var derRepresentation: [UInt8] { Array(self.key.derRepresentation) }
  /// PKCS#8, `-----BEGIN PRIVATE KEY-----`.
  package var pemRepresentation: String { self.key.pemRepresentation }

  /// The raw signature over the SHA-256 of `message`: r and s, 32 bytes each. Callers must sign only messages that
  /// include their purpose; see `SigningPurpose`.
  func signature(over message: [UInt8]) throws(TrustError) -> [UInt8] {
    do {
      return Array(try self.key.signature(for: SHA256.hash(data: message)).rawRepresentation)
    } catch {
      throw .cryptographicFailure
    }
  }
}

/// The public half of a signing key. Equality compares the keys.
package struct VerifyingKey: Hashable, Sendable, CustomStringConvertible {
  package let key: P256.Signing.PublicKey
  /// The SHA-256 of the SubjectPublicKeyInfo in DER, by which revocation and records identify a key.
  package let keyID: Digest32

  package init(_ key: P256.Signing.PublicKey) {
    self.key = key
    self.keyID = Digest32(sha256: Self.subjectPublicKeyInfo(of: key.x963Representation))
  }

  /// Takes an uncompressed point: 65 bytes that begin with 4.
  package init(x963Representation: [UInt8]) throws(TrustError) {
    do {
      self.init(try P256.Signing.PublicKey(x963Representation: x963Representation))
    } catch {
      throw .malformed
    }
  }

  package var x963Representation: [UInt8] { Array(self.key.x963Representation) }
  package var description: String { self.keyID.description }

  package static func == (left: Self, right: Self) -> Bool { left.keyID == right.keyID }
  package func hash(into hasher: inout Hasher) { hasher.combine(self.keyID) }

  func isValid(signature: [UInt8], over message: [UInt8]) -> Bool {
    guard let signature = try? P256.Signing.ECDSASignature(rawRepresentation: signature) else { return false }
    return self.key.isValidSignature(signature, for: SHA256.hash(data: message))
  }

  // RFC 5480, 2: for an uncompressed P-256 point, all bytes before the point are constant.
  private static func subjectPublicKeyInfo(of point: some Sequence<UInt8>) -> [UInt8] {
    [
      0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
      0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
    ] + point
  }
}

/// The private half of a principal's key-agreement key: P-256, for HPKE.
package struct AgreementPrivateKey: Sendable {
  package let key: P256.KeyAgreement.PrivateKey
  package let publicKey: AgreementPublicKey

  /// A new random key.
  package init() {
    self.init(P256.KeyAgreement.PrivateKey())
  }

  package init(_ key: P256.KeyAgreement.PrivateKey) {
    self.key = key
    self.publicKey = AgreementPublicKey(key.publicKey)
  }

  /// Decodes a private key from PKCS#8 or SEC 1, DER.
  package init(derRepresentation: [UInt8]) throws(TrustError) {
    do {
      self.init(try P256.KeyAgreement.PrivateKey(derRepresentation: derRepresentation))
    } catch {
      throw .malformed
    }
  }

  package var derRepresentation: [UInt8] { Array(self.key.derRepresentation) }
}

/// The public half of a key-agreement key.
package struct AgreementPublicKey: Hashable, Sendable {
  package let key: P256.KeyAgreement.PublicKey
  /// The uncompressed point: 65 bytes that begin with 4.
  package let x963Representation: [UInt8]

  package init(_ key: P256.KeyAgreement.PublicKey) {
    self.key = key
    self.x963Representation = Array(key.x963Representation)
  }

  package init(x963Representation: [UInt8]) throws(TrustError) {
    do {
      self.init(try P256.KeyAgreement.PublicKey(x963Representation: x963Representation))
    } catch {
      throw .malformed
    }
  }

  package static func == (left: Self, right: Self) -> Bool { left.x963Representation == right.x963Representation }
  package func hash(into hasher: inout Hasher) { hasher.combine(self.x963Representation) }
}

/// The private keys of one principal, as stored in its key file.
package struct PrincipalKeys: Sendable {
  package let signing: SigningKey
  package let agreement: AgreementPrivateKey

  /// New random keys.
  package init() {
    self.init(signing: SigningKey(), agreement: AgreementPrivateKey())
  }

  package init(signing: SigningKey, agreement: AgreementPrivateKey) {
    self.signing = signing
    self.agreement = agreement
  }

  /// Two PEM blocks. The first is an ordinary `PRIVATE KEY`, so other TLS stacks can load the file.
  package var pemRepresentation: String {
    self.signing.pemRepresentation + "\n" + PEMLabel.agreementKey.block(self.agreement.derRepresentation)
  }

  package init(pemRepresentation: String) throws(PEMFault) {
    let text: PEMText = try PEMText(pemRepresentation)
    self.signing = try text.decode(.signingKey) { try SigningKey(derRepresentation: $0) }
    self.agreement = try text.decode(.agreementKey) { try AgreementPrivateKey(derRepresentation: $0) }
  }
}
