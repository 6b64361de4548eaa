// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import SectorStore
package import Trust

/// The directory that a sector cluster serves. It holds the credentials of the cluster's members, and everything of the
/// cluster's generation lies below it.
///
/// The root directory belongs to generation 1 itself. Every other home is stored by the parent cluster. This type has
/// only the attributes that never change: directories above a credential cannot be renamed.
package struct ClusterHome: Hashable, Sendable {
  package let directory: FileID
  package let path: TreePath

  package init(directory: FileID, path: TreePath) {
    self.directory = directory
    self.path = path
  }

  /// The home of generation 1.
  package static let root = ClusterHome(directory: .rootDirectory, path: .root)

  // MARK: In a store

  /// The fact that stores the home of a generation other than 1: the directory's generation and inode (8 bytes each,
  /// big-endian) and its path.
  static let factKey = "group.home"

  /// The home of the cluster that a store belongs to; nil if the store is still empty.
  ///
  /// - Throws: `damaged`.
  package init?(of store: SectorStore) throws(StoreError) {
    if store.configuration.generation == Generation.root.rawValue {
      self = .root
      return
    }
    guard let bytes = try store.fact(Self.factKey) else { return nil }
    guard let directory = FileID(factBytes: bytes.prefix(16)),
      let path = try? TreePath(parsing: Array(bytes.dropFirst(16)))
    else { throw .damaged(.fact(Self.factKey)) }
    self.init(directory: directory, path: path)
  }

  var fact: Change.Fact { .init(key: Self.factKey, value: self.directory.factBytes + self.path.bytes) }
}

/// Initial data for the first member of a delegated directory's new cluster.
package struct InitialHomeData: Sendable {
  package var home: ClusterHome
  /// The credential files directly in the home, as for ``SectorCluster/setMemberCredentials(_:)``. They include the
  /// first member's own.
  package var homeCredentials: [CredentialEntry]

  package init(home: ClusterHome, members: [CredentialEntry]) {
    self.home = home
    self.homeCredentials = members
  }
}

extension FileID {
  /// The file id as facts store it: generation and inode number, 8 bytes each, big-endian.
  var factBytes: [UInt8] {
    withUnsafeBytes(of: self.generation.rawValue.bigEndian, Array.init)
      + withUnsafeBytes(of: self.inode.rawValue.bigEndian, Array.init)
  }

  /// Returns nil unless there are exactly 16 bytes.
  init?(factBytes bytes: some Collection<UInt8>) {
    guard bytes.count == 16 else { return nil }
    self.init(
      generation: Generation(bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }),
      inode: InodeNumber(bytes.dropFirst(8).reduce(0) { $0 << 8 | UInt64($1) }))
  }
}
