// SPDX-License-Identifier: Apache-2.0

package import Resolver
package import Trust

/// The places where a profile looks for nodes. Reading them changes nothing, and needs no valid credential.
package struct ProfileAddresses: Sendable {
  /// The addresses in `profile.json`, and then the remembered ones.
  package let addresses: [NetworkAddress]
  package let dnsName: DNSName?

  /// Nil unless the directory has a readable profile of this domain.
  package init?(in directory: String, root: RootCertificate) {
    guard (try? Profile.readRoot(directory))?.verifyingKey == root.verifyingKey,
      let description = try? ProfileDescription(readingFrom: "\(directory)/\(Profile.FileName.description)")
    else { return nil }
    let remembered: [MemberFile.Member] = MemberFile.read(in: directory)?.content.members ?? []
    let own: [NetworkAddress] = description.startingPoints.map(\.address)
    self.addresses = own + remembered.compactMap { try? NetworkAddress(parsing: $0.address) }
    self.dnsName = description.dnsName
  }
}
