// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Retires all authorities but one, and lists the nodes that stay valid although a retired one has certified them.
package struct AuthorityReset: Hashable, Sendable {
  package struct Node: Hashable, Sendable {
    package let path: TreePath
    package let keyID: Digest32
    package let services: [Service]
    /// When the node's stored certificates end, in milliseconds since 1970. A retired authority cannot prolong that.
    package let end: UInt64

    package init(path: TreePath, keyID: Digest32, services: [Service], end: UInt64) {
      self.end = end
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

  /// Whether an authority is the only one that can certify nodes, anywhere in the domain.
  package func leavesOnly(_ authority: Digest32) -> Bool { self.authority == authority && self.unlistedSites.isEmpty }

  /// - Parameter now: milliseconds since 1970. The dates in the proof would not do: TLS may show other certificates.
  package func admits(_ node: ProvenNode, at now: UInt64) -> Bool {
    let claims: CredentialClaims = node.claims
    if !self.applies(to: node.path) || node.signers.contains(self.authority) { return true }
    let isByRoot: Bool = node.signers.count == 1
    if isByRoot, claims.serial > self.serial { return true }
    return self.nodes.contains { (listed: Node) -> Bool in
      guard listed.keyID == claims.keyID, listed.path == node.path, isByRoot || now <= listed.end else { return false }
      return claims.services.allSatisfy(listed.services.contains)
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
      let end: UInt64 = try reader.integer()
      nodes.append(Node(path: path, keyID: keyID, services: services, end: end))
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
      writer.write(node.end)
    }
    writer.write(count: self.unlistedSites.count)
    for site in self.unlistedSites { writer.write(bytes: site.bytes) }
  }
}

extension AuthorityReset.Node {
  /// Lists a stored credential.
  package init(_ file: CredentialFile) {
    let end: UInt64 = UInt64(min(max(file.notAfter.timeIntervalSince1970, 0), 1e15)) * 1_000
    self.init(path: file.claims.domainPath.path, keyID: file.claims.keyID, services: file.claims.services, end: end)
  }
}
