// SPDX-License-Identifier: Apache-2.0

internal import Crypto
package import FoundationEssentials
private import Glibc
internal import Support
internal import SwiftASN1
internal import X509

/// The certificate of a server that was given none. It is stored, so that its fingerprint survives a restart.
package struct SelfSignedCertificate: Sendable {
  private static let day: TimeInterval = 86_400
  /// Apple's systems refuse certificates that last more than 825 days.
  private static let lifetime: TimeInterval = 820 * Self.day
  private static let renewalMargin: TimeInterval = 7 * Self.day
  /// 2025-01-01. A clock that shows an earlier time has not been set yet, so it says nothing about a certificate.
  private static let plausibleTimeMin: Date = Date(timeIntervalSince1970: 1_735_689_600)

  package let chainPath: String
  let keyPath: String
  private let host: String

  /// - Parameter host: the name or address by which clients reach the server.
  package init(directory: String, host: String) {
    (self.chainPath, self.keyPath) = ("\(directory)/self-signed.pem", "\(directory)/self-signed-key.pem")
    self.host = host
  }

  /// Creates the certificate if it is missing, is not valid yet, is about to expire, or does not name the host. Blocks
  /// the thread.
  package func renewIfDue(now: Date = .now) throws {
    let key = try self.loadOrCreateKey()
    if let present = try? Certificate(pemEncoded: ServerFiles.readText(self.chainPath)),
      present.publicKey == key.publicKey, present.notValidAfter > now + Self.renewalMargin,
      present.notValidBefore <= now || now < Self.plausibleTimeMin,
      try present.extensions.subjectAlternativeNames?.contains(Self.name(self.host)) == true
    {
      return
    }
    let subject = try DistinguishedName { CommonName("Blocktree") }
    let machine = ProcessInfo.processInfo.hostName
    let hosts = Set([self.host, machine, "\(machine).local", "localhost", "127.0.0.1"])
    let extensions = try Certificate.Extensions {
      // A device that trusts this certificate must not trust the server for other sites.
      Critical(BasicConstraints.notCertificateAuthority)
      try ExtendedKeyUsage([.serverAuth])
      SubjectAlternativeNames(hosts.filter { $0.allSatisfy(\.isASCII) }.sorted().map(Self.name))
    }
    let certificate = try Certificate(
      version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: key.publicKey, notValidBefore: now - Self.day,
      notValidAfter: now + Self.lifetime, issuer: subject, subject: subject, signatureAlgorithm: .ecdsaWithSHA256,
      extensions: extensions, issuerPrivateKey: key)
    try ServerFiles.publish(try certificate.serializeAsPEM().pemString + "\n", at: self.chainPath)
  }

  private func loadOrCreateKey() throws -> Certificate.PrivateKey {
    if let key = try? Certificate.PrivateKey(pemEncoded: ServerFiles.readText(self.keyPath)) { return key }
    let key = P256.Signing.PrivateKey()
    try ServerFiles.Durable.write(Array((key.pemRepresentation + "\n").utf8), to: self.keyPath, replaces: false)
    return Certificate.PrivateKey(key)
  }

  private static func name(_ host: String) -> GeneralName {
    var bytes = [UInt8](repeating: 0, count: 16)
    for (family, count) in [(AF_INET, 4), (AF_INET6, 16)] where inet_pton(family, host, &bytes) == 1 {
      return .ipAddress(ASN1OctetString(contentBytes: bytes.prefix(count)))
    }
    return .dnsName(host)
  }
}
