// SPDX-License-Identifier: Apache-2.0

extension DomainPath {
  /// The suffix of all DNS names of paths; see `dnsName`. `internal` is reserved for private use and never delegated in
  /// the public DNS.
  package static let dnsSuffix = "blocktree.internal"

  /// The maximum depth of an authority's directory. The DNS names of deeper paths no longer nest; see `dnsName`.
  package static let authorityDirectoryDepthMax = 9

  /// The name by which ordinary TLS stacks check the certificate for this path.
  ///
  /// `/a/b` is `h(b).h(a).<domain id>.blocktree.internal`, where h is the first 10 bytes of the SHA-256 of
  /// `blocktree/dns/v1`, the domain id, and a slash and the component, in base32: 16 characters. So the name of a
  /// directory is a suffix of the names of everything below it, and a DNS name constraint on it covers exactly these.
  ///
  /// A DNS name has at most 253 characters, which leaves room for ten such labels (241 characters). The first nine
  /// components have a label each. All components from the tenth on share the last label, whose hash covers all of
  /// them, each with its slash. So names at any depth nest below the names of directories up to depth nine, which is
  /// the maximum depth of an authority.
  ///
  /// Our own verifier only checks that the name matches the path in the URI. It never parses the name.
  package var dnsName: String {
    let components = self.path.components
    var labels: [String] = []
    for component in components.prefix(Self.authorityDirectoryDepthMax) {
      labels.append(self.dnsLabel(for: [component]))
    }
    if components.count > Self.authorityDirectoryDepthMax {
      labels.append(self.dnsLabel(for: components.dropFirst(Self.authorityDirectoryDepthMax)))
    }
    return (labels.reversed() + [self.domain.description, Self.dnsSuffix]).joined(separator: ".")
  }

  private func dnsLabel(for components: some Sequence<PathComponent>) -> String {
    var input = Array("blocktree/dns/v1".utf8)
    input.append(contentsOf: self.domain.description.utf8)
    for component in components {
      input.append(UInt8(ascii: "/"))
      input.append(contentsOf: component.bytes)
    }
    return Base32.encode(Digest32(sha256: input).bytes.prefix(10))
  }
}
