// SPDX-License-Identifier: Apache-2.0

internal import Crypto
package import Inodes
package import Transport
package import Trust

/// The directory that holds a process's credential, and where it begins to resolve paths. The process has its key.
package struct FilesystemHome: Sendable {
  package let path: TreePath
  package let fileID: FileID
  let key: FileKey
  /// The clusters above, from the root's down to the one that stores this directory; empty for the root directory.
  package let ancestors: [Cluster]

  /// A cluster, described by the directory that it serves.
  package struct Cluster: Hashable, Sendable {
    package let generation: Generation
    /// The directory that holds the credentials of the cluster's processes.
    package let path: TreePath
    package let fileID: FileID

    package init(generation: Generation, path: TreePath, fileID: FileID) {
      self.generation = generation
      self.path = path
      self.fileID = fileID
    }
  }

  static func root(key: FileKey) -> FilesystemHome {
    FilesystemHome(path: .root, fileID: .rootDirectory, key: key, ancestors: [])
  }

  /// Opens the directory's key.
  ///
  /// - Parameter sealedKey: the key, sealed as in a readcap with this context.
  /// - Returns: nil when the key was not sealed to `agreementKey`.
  package init?(
    path: TreePath, fileID: FileID, sealedKey: [UInt8], _ context: ReadcapContext, agreementKey: AgreementPrivateKey,
    ancestors: [Cluster]
  ) {
    guard let seal = try? ReadcapCiphertext(bytes: sealedKey),
      let opened = try? seal.open(with: agreementKey, context: context),
      let key = opened.withUnsafeBytes({ FileKey(bytes: $0, epoch: context.epoch) })
    else { return nil }
    self.init(path: path, fileID: fileID, key: key, ancestors: ancestors)
  }

  package init(path: TreePath, fileID: FileID, key: FileKey, ancestors: [Cluster]) {
    self.path = path
    self.fileID = fileID
    self.key = key
    self.ancestors = ancestors
  }
}

extension Filesystem {
  /// The clusters from the root's down to the one that stores a directory.
  func ancestorClusters(of directory: FileID) -> [FilesystemHome.Cluster] {
    let own = FilesystemHome.Cluster(
      generation: self.sectors.generation, path: self.home.path, fileID: self.home.fileID)
    // A gateway's home may be served by the parent's cluster.
    let all = self.home.ancestors.last?.generation == own.generation ? self.home.ancestors : self.home.ancestors + [own]
    guard let last = all.firstIndex(where: { $0.generation == directory.generation }) else { return all }
    return Array(all[...last])
  }
}

/// The credential at a path, whether an earlier user or device there was removed or got other keys, and the keys whose
/// readcaps the credential inherits.
package typealias CredentialHistory = (present: CredentialFile?, hasFormerUser: Bool, formerKeyIDs: [Digest32])

/// Functions that look up other processes and their credentials, for a filesystem service whose own data is not enough.
package struct RemoteLookups: Sendable {
  /// The processes of the parent cluster, which serve all paths outside the home; nil when none is known.
  package var parent: @Sendable () -> Redirection?
  /// The credential file of a principal that another cluster stores; nil when the file does not exist or no
  /// process that stores it can be reached.
  package var credential: @Sendable (TreePath) async -> CredentialFile?
  /// Whether the cluster that would store a credential confirms that it does not exist.
  package var confirmsAbsence: @Sendable (TreePath) async throws -> Bool
  /// Throws if the cluster that would store the credential does not answer.
  package var history: @Sendable (TreePath) async throws -> CredentialHistory
  /// The bytes that another node can still store; nil if it does not answer.
  package var freeByteCount: @Sendable (KnownProcess) async -> UInt64?
  /// Whether another node answers, and says that it serves. Waits until that is known, or the task is cancelled.
  package var isServing: @Sendable (KnownProcess) async -> Bool
  /// Makes a node leave the cluster of a site, given the site's generation and directory. Returns whether the site
  /// still has the node's credential, so that the node can join again.
  package var leaveSite: @Sendable (TreePath, Generation, FileID) async throws -> Bool
  /// For gateways: the processes with services whose credentials lie directly in a directory of this process's cluster,
  /// or in the home; empty when no process that stores them can be reached.
  package var processes: @Sendable (TreePath) async -> [KnownProcess]
  /// For gateways: whether a principal's credential was confirmed recently.
  package var confirms: @Sendable (VerifiedCredential) -> Bool

  package init(
    parent: @escaping @Sendable () -> Redirection? = { nil },
    credential: @escaping @Sendable (TreePath) async -> CredentialFile? = { _ in nil },
    confirmsAbsence: @escaping @Sendable (TreePath) async throws -> Bool = { _ in false },
    history: @escaping @Sendable (TreePath) async throws -> CredentialHistory = { _ in (nil, false, []) },
    freeByteCount: @escaping @Sendable (KnownProcess) async -> UInt64? = { _ in nil },
    isServing: @escaping @Sendable (KnownProcess) async -> Bool = { _ in true },
    leaveSite: @escaping @Sendable (TreePath, Generation, FileID) async throws -> Bool = { _, _, _ in false },
    processes: @escaping @Sendable (TreePath) async -> [KnownProcess] = { _ in [] },
    confirms: @escaping @Sendable (VerifiedCredential) -> Bool = { _ in false }
  ) {
    self.parent = parent
    self.credential = credential
    self.confirmsAbsence = confirmsAbsence
    self.history = history
    self.freeByteCount = freeByteCount
    self.isServing = isServing
    self.leaveSite = leaveSite
    self.processes = processes
    self.confirms = confirms
  }
}
