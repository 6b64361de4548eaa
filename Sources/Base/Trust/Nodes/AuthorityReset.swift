// SPDX-License-Identifier: Apache-2.0

/// Retires all authorities but one, and lists the nodes that stay valid although a retired one has certified them.
package struct AuthorityReset: Hashable, Sendable {
  package struct Node: Hashable, Sendable {
    package let path: TreePath
    package let keyID: Digest32
    package let services: [Service]

    package init(path: TreePath, keyID: Digest32, services: [Service]) {
      (self.path, self.keyID, self.services) = (path, keyID, Set(services).sorted())
    }
  }

  /// The limit of ``nodes``, and of ``unlistedSites``.
  package static let countMax: Int = 4_096

  /// Milliseconds since 1970, or more. The highest counts.
  package let serial: UInt64
  /// The key id of the authority that stays valid, with those that it has issued.
  package let authority: Digest32
  package let nodes: [Node]
  /// The sites that could not be asked for their nodes. The reset does not apply in their subdirectories.
  package let unlistedSites: [TreePath]

  package init(serial: UInt64, authority: Digest32, nodes: [Node], unlistedSites: [TreePath]) {
    (self.serial, self.authority, self.nodes, self.unlistedSites) = (serial, authority, nodes, unlistedSites)
  }

  /// Whether an authority has lost its say about the node at a path.
  ///
  /// - Parameter signers: the key ids of the authority and of those above it, the root's last.
  package func retires(_ signers: [Digest32], for path: TreePath) -> Bool {
    signers.count > 1 && !signers.contains(self.authority) && self.applies(to: path)
  }

  package func admits(_ node: ProvenNode) -> Bool {
    let claims: CredentialClaims = node.claims
    if !self.applies(to: node.path) || node.signers.contains(self.authority) { return true }
    if node.signers.count == 1, claims.serial > self.serial { return true }
    return self.nodes.contains {
      $0.keyID == claims.keyID && $0.path == node.path && claims.services.allSatisfy($0.services.contains)
    }
  }

  private func applies(to path: TreePath) -> Bool {
    !self.unlistedSites.contains { $0.isAncestor(of: path.parent ?? .root) }
  }

  init(from reader: inout CanonicalReader) throws(TrustError) {
    self.serial = try reader.integer()
    self.authority = try reader.digest()
    var nodes: [Node] = []
    for _ in 0..<(try reader.count(max: Self.countMax)) {
      let path: TreePath = try reader.treePath()
      let keyID: Digest32 = try reader.digest()
      var services: [Service] = []
      for _ in 0..<(try reader.count(max: Service.countMax)) {
        services.append(try Service(reader.text(byteCountMax: Service.byteCountMax)))
      }
      nodes.append(Node(path: path, keyID: keyID, services: services))
    }
    var sites: [TreePath] = []
    for _ in 0..<(try reader.count(max: Self.countMax)) { sites.append(try reader.treePath()) }
    (self.nodes, self.unlistedSites) = (nodes, sites)
  }

  func write(to writer: inout CanonicalWriter) {
    writer.write(self.serial)
    writer.write(self.authority)
    writer.write(count: self.nodes.count)
    for node in self.nodes {
      writer.write(bytes: node.path.bytes)
      writer.write(node.keyID)
      writer.write(count: node.services.count)
      for service in node.services { writer.write(service.name) }
    }
    writer.write(count: self.unlistedSites.count)
    for site in self.unlistedSites { writer.write(bytes: site.bytes) }
  }
}
