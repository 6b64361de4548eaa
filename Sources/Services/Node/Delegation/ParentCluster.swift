// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Discovery
internal import Filesystem
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

/// The requests of a process of a delegated directory to its parent cluster: for the directory's record, and the
/// credential files in it.
struct ParentCluster: Sendable {
  let home: DelegatedHome
  let volumes: RemoteVolumes
  let verifier: ChainVerifier

  /// The volume that stores the directory.
  func volume() async throws(SectorError) -> RemoteVolume {
    guard let cluster = self.home.ancestors.last else { throw .internalFault("no parent cluster") }
    return try await self.volume(cluster)
  }

  /// The volume of the root's cluster, which allocates generations.
  func rootVolume() async throws(SectorError) -> RemoteVolume {
    guard let cluster = self.home.ancestors.first else { throw .internalFault("no parent cluster") }
    return try await self.volume(cluster)
  }

  /// The volume of any cluster above.
  func volume(_ cluster: FilesystemHome.Cluster) async throws(SectorError) -> RemoteVolume {
    let volume = try await self.volumes.volume(cluster.generation, serving: cluster.path, cluster.fileID)
    guard let remote = volume as? RemoteVolume else { throw .internalFault("volume") }
    return remote
  }

  /// The directory's verified record.
  func homeRecord() async throws(SectorError) -> InodeRecord {
    let volume = try await self.volume()
    guard let record = try await volume.record(self.home.directory) else { throw .notFound(self.home.directory) }
    try await volume.verify(record)
    return record
  }

  /// The verified credential files of all processes in the delegated directory. Unchanged files are not read again.
  ///
  /// - Parameter known: the files that were read before, by path.
  /// - Throws: also when the answer may be outdated (`unreachable`), or incomplete (`tooLarge`).
  func homeCredentials(
    known: [TreePath: CredentialEntry] = [:]
  ) async throws(SectorError) -> [TreePath: CredentialEntry] {
    let volume = try await self.volume()
    let scope = self.home.path
    let found = try await volume.findProcesses(in: scope)
    // A process that is missing from an outdated or incomplete list may still exist.
    guard !found.isStale else { throw .unreachable(self.home.directory.generation) }
    guard found.processes.count < DiscoveryLimits.foundProcessesMax else {
      throw .tooLarge("processes", limit: DiscoveryLimits.foundProcessesMax - 1, found: found.processes.count)
    }
    var entries: [TreePath: CredentialEntry] = [:]
    for process in found.processes {
      guard let path = try? TreePath(parsing: process.path), path.parent == scope else {
        throw SectorError.malformedAnswer("path")
      }
      if let entry = known[path], Digest32(sha256: entry.credential.bytes).bytes == Array(process.credentialDigest) {
        entries[path] = entry
      } else if let entry = try await self.credential(at: path, of: volume) {
        entries[path] = entry
      }
    }
    return entries
  }

  /// Returns nil when the file was removed in the meantime, or does not verify. Accepts an expired certificate, because
  /// its owner may have a newer one for the same key.
  private func credential(
    at path: TreePath, of volume: RemoteVolume
  ) async throws(SectorError) -> CredentialEntry? {
    let answer = try await volume.readCredential(at: path)
    guard !answer.credential.isEmpty, let file = try? CredentialFile(bytes: Array(answer.credential)),
      file.claims.domainPath.path == path, (try? file.verifyAsOfIssue(with: self.verifier)) != nil,
      let id = try? FileID(answer.fileID), id.generation == self.home.directory.generation
    else { return nil }
    return CredentialEntry(fileID: id, directory: self.home.directory, credential: file)
  }
}

extension RemoteVolume {
  func findProcesses(in scope: TreePath) async throws(SectorError) -> Blocktree_V1_FoundProcesses {
    try await self.cluster.call(.read) { call in
      let request = Blocktree_V1_FindRequest.with {
        $0.scope = scope.description
        $0.kind = .contained
      }
      guard case .found(let found)? = try await call.discovery.find(request, options: call.options).answer else {
        throw SectorError.malformedAnswer("find")
      }
      return found
    }
  }

  func readCredential(at path: TreePath) async throws(SectorError) -> Blocktree_V1_CredentialAnswer {
    try await self.cluster.call(.read) { call in
      let response = try await call.discovery.readCredential(
        .with { $0.path = path.description }, options: call.options)
      guard case .credential(let answer)? = response.answer else {
        throw SectorError.malformedAnswer("read_credential")
      }
      return answer
    }
  }
}
