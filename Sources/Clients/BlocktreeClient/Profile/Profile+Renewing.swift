// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Trust

extension Profile {
  /// The result of a renewal.
  package struct Renewal: Sendable {
    package let caller: CredentialRenewal
    /// When the authority in the profile expires; nil if there is none.
    package let authorityExpires: Timestamp?
  }

  /// Issues new certificates for the existing keys of a profile's caller, even if the old ones have expired. No process
  /// is involved, because the tree identifies the caller by its key.
  ///
  /// An authority in the profile does not change, unless the root principal's key renews it, too.
  ///
  /// - Parameters:
  ///   - source: the authority that issues the certificates; nil for the one in the profile itself.
  ///   - lifetime: nil for 100 years. No certificate is valid for longer than its authority.
  package static func renew(
    _ directory: String, with source: AuthoritySource? = nil, lifetime: Duration? = nil, at now: Date = .now
  ) throws(ProfileError) -> Renewal {
    try PrivateFiles.requirePrivate(directory: directory)
    return try PrivateFiles.withLock(on: directory) { () throws(ProfileError) -> Renewal in
      let root = try self.readRoot(directory)
      let credentialPath = "\(directory)/\(FileName.credential)"
      guard self.hasCredential(directory) else {
        throw ProfileError(credentialPath, .untrusted("the profile is anonymous: there is nothing to renew"))
      }
      let issuer = try (source ?? .profile(directory)).load(for: root, at: now)
      let previous: CertificateChain = try self.readChain(credentialPath)
      let renewed = try self.renewedChain(previous, credentialPath) { chain throws(TrustError) in
        try issuer.renew(chain, at: now, lifetime: lifetime)
      }
      var authorityEnd: Date?
      if let authority = try self.readAuthority(directory) {
        var chain = authority.chain
        if case .rootKey = source {
          let path = "\(directory)/\(FileName.authority)"
          chain = try self.renewedChain(chain, path) { chain throws(TrustError) in
            try issuer.renewAuthority(chain, at: now)
          }
          try PrivateFiles.write(chain.pemRepresentation, to: path)
        }
        authorityEnd = (try? ChainVerifier(root: root).verifyAuthorityAsOfIssue(chain))?.validity?.notAfter
      }
      try self.replaceCredential(in: directory, with: renewed)
      let credential: VerifiedCredential
      let previousEnd: Date
      do throws(TrustError) {
        credential = try ChainVerifier(root: root).verify(renewed, at: now)
        previousEnd = try ChainVerifier(root: root).verifyAsOfIssue(previous).notAfter
      } catch {
        throw ProfileError(credentialPath, .untrusted(error.sentence))
      }
      return Renewal(
        caller: CredentialRenewal(credential, previousEnd: previousEnd, issuer: issuer),
        authorityExpires: authorityEnd.map { Timestamp($0) })
    }
  }

  private static func renewedChain(
    _ chain: CertificateChain, _ path: String, _ renew: (CertificateChain) throws(TrustError) -> CertificateChain
  ) throws(ProfileError) -> CertificateChain {
    do { return try renew(chain) } catch { throw ProfileError(path, .untrusted(error.sentence)) }
  }

  /// Renews a credential after two thirds of its lifetime, if the profile contains an authority that can do it. Also
  /// replaces one that was renewed while the clock of this machine was far ahead, and is not valid yet. The result is
  /// used even if it cannot be saved.
  static func renewedCredentialIfDue(
    _ chain: CertificateChain, _ authority: Authority?, root: RootCertificate, in directory: String, at now: Date
  ) -> VerifiedCredential? {
    let verifier = ChainVerifier(root: root)
    guard let authority, let former = try? verifier.verifyAsOfIssue(chain) else { return nil }
    let isTooEarly = now < former.validity.notBefore
    guard isTooEarly || now >= former.validity.renewAt,
      let issuer = try? CertificateAuthority(
        key: authority.keys.signing, chain: authority.chain, root: root, at: now),
      let renewed = try? issuer.renew(chain, at: now),
      let credential = try? verifier.verify(renewed, at: now),
      isTooEarly || credential.notAfter > former.notAfter + Self.validityExtensionMin
    else { return nil }
    try? self.replaceCredential(in: directory, with: renewed)
    return credential
  }

  /// Minimum gain of a renewal in seconds. Otherwise every use near the end of the authority would issue a certificate.
  private static let validityExtensionMin: TimeInterval = 86_400

  // MARK: Reminding

  /// A warning about an expiry that only people can prevent. All texts are clauses without a full stop.
  package struct Reminder: Hashable, Sendable {
    /// The item that expires, and its date.
    package var problem: String
    /// The action to take.
    package var remedy: String
    /// The command for it.
    package var command: String

    package init(problem: String, remedy: String, command: String) {
      self.problem = problem
      self.remedy = remedy
      self.command = command
    }
  }

  /// When to start warning about an expiry: a month before it, but not before two thirds of the lifetime have passed.
  package static func warningTime(of validity: Validity) -> Date {
    max(validity.notAfter - 31 * 86_400, validity.renewAt)
  }

  /// A one-line warning about an expiry that only people can prevent; nil if there is none.
  package func reminder(at now: Date = .now) -> String? {
    self.expiryReminder(at: now).map { "\($0.problem); \($0.remedy): \($0.command)" }
  }

  /// The warning of ``reminder(at:)`` as separate texts; nil if there is none.
  package func expiryReminder(at now: Date = .now) -> Reminder? {
    let verifier = ChainVerifier(root: self.root)
    if let authority, let own = try? verifier.verifyAuthorityAsOfIssue(authority.chain), let validity = own.validity,
      now >= Self.warningTime(of: validity)
    {
      return Reminder(
        problem: "the authority in \(self.directory) ends on \(Timestamp(validity.notAfter).day)",
        remedy: "renew it with the root key",
        command: "btrpc --profile \(self.directory) profile renew --root-key FILE")
    }
    guard let credential = self.caller?.credential, now >= Self.warningTime(of: credential.validity) else { return nil }
    return Reminder(
      problem: "the credential of \(credential.path) ends on \(Timestamp(credential.notAfter).day)",
      remedy: Self.renewalRemedy, command: Self.renewalCommand(self.directory))
  }

  private static let renewalRemedy = "renew it with an authority's profile or the root key"

  private static func renewalCommand(_ directory: String) -> String {
    "btrpc --profile \(directory) profile renew --authority PROFILE (or --root-key FILE)"
  }

  /// The advice for a credential that expires or has expired.
  static func renewalAdvice(_ directory: String) -> String {
    "\(self.renewalRemedy): \(self.renewalCommand(directory))"
  }
}

extension Timestamp {
  init(_ date: Date) { self.init(clampingSeconds: date.timeIntervalSince1970) }

  /// `2026-12-24`.
  package var day: String { String(self.description.prefix(10)) }
}
