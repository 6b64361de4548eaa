// SPDX-License-Identifier: Apache-2.0

/// Why a certificate, a signature or a signed message was refused, or could not be made.
///
/// The raw values are stable: they may be shown to clients as the reason of an error.
package enum TrustError: String, Error, Hashable, Sendable {
  /// The bytes do not follow their format, or contain something twice.
  case malformed = "MALFORMED"
  /// More certificates, bytes or list entries than the limits allow.
  case tooLong = "TOO_LONG"
  /// A newer format version than this program knows.
  case unknownVersion = "UNKNOWN_VERSION"
  /// Another key or signature algorithm than ECDSA with P-256 and SHA-256.
  case unsupportedAlgorithm = "UNSUPPORTED_ALGORITHM"
  /// The certificate has an unknown critical extension.
  case unknownCriticalExtension = "UNKNOWN_CRITICAL_EXTENSION"
  /// A signature does not match.
  case badSignature = "BAD_SIGNATURE"
  case expired = "EXPIRED"
  case notYetValid = "NOT_YET_VALID"
  /// The certificate belongs to another domain or another root key.
  case foreignDomain = "FOREIGN_DOMAIN"
  /// The issuer's directory is not above the subject.
  case pathNotCovered = "PATH_NOT_COVERED"
  /// A certificate that is used as an authority is not one.
  case notAuthority = "NOT_AUTHORITY"
  /// A certificate that is used as a credential is an authority, or is not made for TLS.
  case notCredential = "NOT_CREDENTIAL"
  /// The names in a certificate do not match each other: DNS name, subject, issuer or name constraints.
  case wrongName = "WRONG_NAME"
  /// The credential is valid but belongs to another principal than expected.
  case wrongPath = "WRONG_PATH"
  /// A key does not belong to the certificate or record that it came with.
  case wrongKey = "WRONG_KEY"
  /// The authority's directory is deeper than authorities can be.
  case authorityTooDeep = "AUTHORITY_TOO_DEEP"
  /// The cryptographic library refused: a sealed key is for another recipient or context, or a key is invalid.
  case cryptographicFailure = "CRYPTOGRAPHIC_FAILURE"
}

extension TrustError {
  /// The error as a clause for people to read.
  package var sentence: String {
    switch self {
    case .expired: "it has expired"
    case .notYetValid: "it is not valid yet by the clock of this machine; set the clock if it is behind"
    case .foreignDomain: "it belongs to another domain"
    case .pathNotCovered: "its directory is not above the path"
    case .notAuthority: "it is not an authority"
    case .notCredential: "it is not a credential"
    case .wrongKey: "the key does not match"
    case .wrongPath: "the path does not match"
    case .badSignature: "a signature is wrong"
    case .unknownVersion: "its format is newer than this program"
    default: "it is not well-formed (\(self.rawValue))"
    }
  }
}
