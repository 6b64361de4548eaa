// SPDX-License-Identifier: Apache-2.0

internal import Filesystem
internal import FoundationEssentials
internal import Inodes
internal import Sectors
internal import Trust

/// The position of a process's delegated directory in the tree, from the process's certification. It never changes,
/// because directories above a credential are never renamed.
struct DelegatedHome: Sendable {
  /// The directory that contains the credential.
  let path: TreePath
  let directory: FileID
  /// The clusters above, from the root's to the one that stores the directory; at least one.
  let ancestors: [FilesystemHome.Cluster]

  var clusterHome: ClusterHome { ClusterHome(directory: self.directory, path: self.path) }

  /// - Returns: nil for a process of the root directory.
  /// - Throws: `inconsistent` when the release that certified the process did not include the position.
  init?(_ storedState: StoredNodeState, of process: TreePath) throws(NodeError) {
    guard let parent = process.parent, !parent.isRoot else { return nil }
    var ancestors: [FilesystemHome.Cluster] = []
    for served in (storedState.above ?? [:]).values {
      guard let path = try? TreePath(parsing: served.path), let file = FileID(text: served.file),
        path.isSameOrAncestor(of: parent)
      else { throw .inconsistent("the list of clusters above it is malformed") }
      ancestors.append(.init(generation: Generation(served.generation), path: path, fileID: file))
    }
    ancestors.sort { $0.path.depth < $1.path.depth }
    guard let directory = storedState.directory.flatMap({ FileID(text: $0) }), ancestors.first?.path == .root,
      ancestors.last?.generation == directory.generation
    else { throw .inconsistent("the nodes that store \(parent) are unknown: certify this node again") }
    self.path = parent
    self.directory = directory
    self.ancestors = ancestors
  }

  /// The home for the filesystem service; nil when this process was not given the directory's key.
  func filesystemHome(
    _ storedState: StoredNodeState, _ identity: NodeDirectory.Identity
  ) -> FilesystemHome? {
    guard let sealed = storedState.readcaps?["\(self.directory)"] else { return nil }
    let context = ReadcapContext(
      domain: identity.root.domain, generation: self.directory.generation.rawValue,
      inode: self.directory.inode.rawValue, epoch: sealed.epoch, recipient: identity.credential.path)
    return FilesystemHome(
      path: self.path, fileID: self.directory, sealedKey: Array(sealed.sealedKey), context,
      agreementKey: identity.keys.agreement, ancestors: self.ancestors)
  }
}
