// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import TestDomains
package import Trust

/// A domain with a process that has all services and three people. Ann owns the root directory.
package struct InhabitedDomain: Certifier, Sendable {
  package let authority: CertificateAuthority
  package let node: TestPrincipal
  package let ann: TestPrincipal
  package let bob: TestPrincipal
  /// A member of the group /staff.
  package let cleo: TestPrincipal

  package init() throws {
    let domain = try TestDomain()
    self.authority = domain.authority
    self.node = try domain.principal(.process, "/node1", services: [.sector, .filesystem])
    self.ann = try domain.principal(.user, "/ann")
    self.bob = try domain.principal(.user, "/bob")
    self.cleo = try domain.principal(.user, "/staff/cleo")
  }
}

extension TestPrincipal {
  package var signer: RecordSigner { RecordSigner(key: self.key, chainDigest: self.credential.chainDigest) }
}
