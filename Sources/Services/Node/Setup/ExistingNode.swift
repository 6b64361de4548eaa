// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support
internal import Trust

/// A node whose setup has finished, for messages about a repeated setup.
package struct ExistingNode: Sendable, CustomStringConvertible {
  private let directory: String
  let name: DomainPath

  /// Nil unless the directory has a node's state and a readable credential.
  init?(in directory: NodeDirectory) {
    guard OwnerOnlyFiles.exists(directory.stateFile),
      let credential: CredentialFile = try? CredentialFile(bytes: try OwnerOnlyFiles.read(directory.credential))
    else { return nil }
    (self.directory, self.name) = (directory.path, credential.claims.domainPath)
  }

  /// Throws ``NodeError/alreadySetUp(_:)`` if the directory has a node.
  static func requireNone(in directory: NodeDirectory) throws(NodeError) {
    if let node: ExistingNode = ExistingNode(in: directory) { throw .alreadySetUp(node) }
  }

  package var description: String {
    "\(self.directory) already has the node \(self.name.path) of the domain \(self.name.domain)"
  }

  var startCommand: String {
    let unit: SystemdUnit? = SystemdUnit.isInstalled ? SystemdUnit(of: self.directory) : nil
    return (unit?.command ?? ["btnode", "run", "--dir", self.directory]).map(ShellWord.quoted).joined(separator: " ")
  }
}
