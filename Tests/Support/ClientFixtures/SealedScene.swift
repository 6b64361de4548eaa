// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Inodes
import Synchronization
import TestDomains
import Testing
import Trust

/// The directory /proj (inode 2) with contents, stored by processes of the root directory. The caller has a readcap
/// for it.
struct SealedScene {
  let store: SealedStore
  let cluster: MockCluster
  let client: Client
  let key = FileKey.random()
  var own: SealedStore.Reader

  func entry(
    _ name: String, _ inode: UInt64, _ type: Inodes.FileType, _ key: FileKey?, in store: SealedStore? = nil
  ) throws -> Inodes.DirectoryEntry {
    Inodes.DirectoryEntry(
      name: try PathComponent(name), fileID: (store ?? self.store).file(inode), type: type, key: key)
  }

  /// Stores the directory's entries.
  func putRoot(_ entries: [Inodes.DirectoryEntry], key: FileKey? = nil) throws {
    try self.store.put(2, entries: entries, key: key ?? self.key, readers: [self.own])
    let info = try self.store.info(2)
    self.cluster.state.withLock { $0.infos["/proj"] = info }
  }

  /// Reads a file completely.
  func read(_ path: String, from offset: UInt64 = 0, count: UInt64? = nil) async throws -> [UInt8] {
    var bytes: [UInt8] = []
    let file = try await self.client.openSealed(path)
    for try await part in file.read(from: offset, count: count) { bytes += part }
    return bytes
  }

  func failure(_ path: String) async -> BlocktreeError? {
    await #expect(throws: BlocktreeError.self) { _ = try await self.read(path) }
  }

  /// - Parameter acceptor: See ``SealedStore``.
  static func with(
    members: Int = 1, acceptor: String? = nil, _ body: (SealedScene) async throws -> Void
  ) async throws {
    let domain = try TestDomain()
    let store = try SealedStore(of: domain, acceptor: acceptor)
    try await MockCluster.run(members, of: domain) { cluster in
      cluster.state.withLock { $0.sealed = store }
      try await cluster.withProfile(Array(0..<members)) { profile in
        let key = try #require(profile.caller).keys.agreement.publicKey
        try await BlocktreeClient.withClient(profile) { client in
          try await body(
            SealedScene(store: store, cluster: cluster, client: client, own: .init(path: "/ann", key: key)))
        }
      }
    }
  }
}
