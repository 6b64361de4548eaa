// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Trust

/// The effect of a renewal on the end of a credential.
package struct CredentialRenewal: Sendable {
  /// The credential after the renewal.
  package let credential: VerifiedCredential
  private let previousEnd: Timestamp
  private let endsWithAuthority: Bool
  private let hasNewIssuer: Bool

  package init(
    _ credential: VerifiedCredential, previousEnd: Date, issuer: CertificateAuthority, hasNewIssuer: Bool = false
  ) {
    self.hasNewIssuer = hasNewIssuer
    self.credential = credential
    self.previousEnd = Timestamp(previousEnd)
    self.endsWithAuthority = issuer.chainValidity.map { $0.notAfter <= credential.notAfter } ?? false
  }

  package var end: Timestamp { Timestamp(self.credential.notAfter) }

  /// Whether the credential ends on another day than before.
  package var hasNewDate: Bool { self.end.day != self.previousEnd.day }

  /// One line for the user, without a full stop.
  package var summary: String {
    if self.hasNewDate { return "renewed \(self.credential.path) until \(self.end.day)" }
    if self.hasNewIssuer, !self.endsWithAuthority {
      return "renewed \(self.credential.path) with another CA, until \(self.end.day)"
    }
    let fact: String = "\(self.credential.path) still ends on \(self.end.day)"
    guard self.endsWithAuthority else { return fact }
    return "\(fact), with its intermediate CA; first run 'btrpc profile renew --root-key FILE' with the CA's profile"
  }
}
