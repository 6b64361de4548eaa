// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Filesystem
internal import FoundationEssentials
internal import SectorStore
internal import Sectors
internal import Support
internal import Trust

/// Prepares the intact store of a site that its restored parent has forgotten. The process must have joined again, and
/// becomes the only member. When it runs, it reclaims the directory.
package struct SiteReattachment: Sendable {
  private let directory: NodeDirectory
  private let rootKeyPath: String

  /// - Parameter rootKey: the root principal's key file.
  package init(_ directory: NodeDirectory, rootKey: String) {
    self.directory = directory
    self.rootKeyPath = rootKey
  }

  /// Can be repeated after a failure.
  ///
  /// - Returns: warnings for people.
  package func run() async throws -> [String] {
    let identity: NodeDirectory.Identity = try self.directory.identity(at: WallClock.date())
    let lock = try OwnerOnlyFiles.lock(directory: self.directory.path)
    defer { OwnerOnlyFiles.unlock(lock) }
    let rootKeys: PrincipalKeys = try self.rootKeys()
    guard rootKeys.signing.verifyingKey == identity.root.verifyingKey else {
      throw NodeError.restoreFailed("the key is not the domain's root key")
    }
    let state: StoredNodeState = try StoredNodeState(readingFrom: self.directory.stateFile)
    guard let home = try DelegatedHome(state, of: identity.credential.path), state.ownGeneration(in: home) == nil else {
      throw NodeError.restoreFailed(
        "this node belongs to a cluster; join again first, and if this message repeats, just start it")
    }
    let generation: UInt64 = try self.onlyStoredGeneration()
    let place: String = self.directory.store(generation: generation)
    try OpenFileLimit.require(forStoreAt: place)
    let keys = RestoredKeys(
      process: identity.file, keys: identity.keys, holders: [rootKeys.agreement], home: home.clusterHome,
      isOnNewMachine: false)
    let record: IncarnationRecord = IncarnationRecord(self.directory, root: identity.root, generation: generation)
    do {
      let store: SectorStore = try await LocalFile.onThread { try SectorStore.open(at: place) }
      let term: UInt64 = try SoleMemberTransition.firstTerm(after: store.status().appliedTerm, of: place)
      try await store.checkpoint()
      try await store.close()
      _ = try await SoleMemberTransition.copyCredential(of: self.directory, to: place, term: term)
      var former: FormerCredentials = FormerCredentials()
      let made = try await SoleMemberTransition.run(
        place, identity, term: term, known: record, key: rootKeys.signing, &former,
        ClusterRestoration.CredentialValidityChoices(), keys)
      try record.note(made.warrant)
      // These copies are from the parent's lost history.
      OwnerOnlyFiles.removeTree(self.directory.parentCacheFile)
      try ClusterRestoration.saveGenerationNumber(generation, in: self.directory)
      return await SoleMemberTransition.warnings(made.keys, tree: nil)
    } catch {
      throw ClusterRestoration.userFacingError(error, place, place)
    }
  }

  private func rootKeys() throws(NodeError) -> PrincipalKeys {
    do { return try RootKeyFile.load(from: self.rootKeyPath) } catch {
      throw .rootKey(self.rootKeyPath, error)
    }
  }

  private func onlyStoredGeneration() throws -> UInt64 {
    let numbers: [UInt64] = try self.directory.storedGenerations()
    guard let number = numbers.first, numbers.count == 1 else {
      throw NodeError.restoreFailed(
        "\(self.directory.path) has \(numbers.count) stores; it must have only the site's, such as generation-2")
    }
    return number
  }
}
