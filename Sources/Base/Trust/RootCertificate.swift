// SPDX-License-Identifier: Apache-2.0

/// A domain's root: the self-signed certificate of the root principal, and the domain that its key defines.
///
/// Only the key matters. A root certificate that is issued again for the same key is the same root, and the domain does
/// not end with its validity. For ordinary TLS stacks, it is made without an end date.
package struct RootCertificate: Hashable, Sendable {
  package let der: [UInt8]
  package let domain: DomainID
  package let verifyingKey: VerifyingKey

  package init(der: [UInt8]) throws(TrustError) {
    guard der.count <= CertificateChain.byteCountMax else { throw .tooLong }
    let certificate = try ParsedCertificate(der: der, domain: nil)
    guard case .authority = certificate.role else { throw .notAuthority }
    guard certificate.domainPath.path.isRoot else { throw .wrongPath }
    try certificate.requireIssued(by: certificate.key)
    self.der = der
    self.verifyingKey = certificate.key
    self.domain = certificate.domainPath.domain
  }

  package init(pemRepresentation: String) throws(PEMFault) {
    let der: [UInt8] = try PEMText(pemRepresentation).decode(.certificate) { $0 }
    do { try self.init(der: der) } catch { throw error == .malformed ? .damaged(.certificate) : .refused(error) }
  }

  package var pemRepresentation: String { PEMLabel.certificate.block(self.der) }
}
