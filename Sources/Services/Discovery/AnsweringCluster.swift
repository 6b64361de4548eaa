// SPDX-License-Identifier: Apache-2.0

package import Routes
package import Sectors
package import Trust

/// Judges principals from the credential files that a process knows, without asking other clusters.
package protocol PrincipalValidator: Sendable {
  /// Whether this cluster knows for certain if a credential file exists at a path. If so, no other cluster is asked. If
  /// not, another cluster may store the file.
  func isAuthoritativeForCredential(_ path: TreePath) -> Bool
  /// Whether a principal may call at all: the credential file at its path has this key. Uses files that are stored
  /// here, and recent confirmations.
  func confirms(_ credential: VerifiedCredential) -> Bool
}

/// The cluster for which a process answers queries.
package protocol AnsweringCluster: PrincipalValidator {
  /// The directory whose processes answer.
  var home: TreePath { get }
  /// Whether this process knows the present state of the cluster. A member that was removed would still name processes
  /// that are gone. If false, the processes that it names are marked as possibly outdated, and it returns no credential
  /// files.
  func hasCurrentState() async -> Bool
  /// Whether a credential belongs to a filesystem service, which has the keys of everything below its directory.
  func isFilesystemService(_ credential: VerifiedCredential) -> Bool
  /// The full answer to a query about a scope at or below the home, without a check of permissions.
  func answer(to query: FindQuery) async throws(DiscoveryError) -> FindAnswer
  /// The credential file at a path, or the processes that have it.
  func credential(at path: TreePath) async throws(DiscoveryError) -> CredentialLookupResult
  /// SHA-256 of the credential file at a path, if it is known without asking other clusters.
  func knownCredentialDigest(_ path: TreePath) -> Digest32?
}

/// The location of a credential file, as seen by the processes of one cluster.
package enum CredentialLookupResult: Hashable, Sendable {
  case answer(CredentialAnswer)
  /// In the parent cluster, or in a cluster that is reached from there.
  case parent
  /// This cluster would store the file, but does not have it. The parent cluster may have it, if the file lies directly
  /// in the home or is older than the delegation.
  case absent
}

extension CallerRoles: PrincipalValidator {}

/// Answers queries as a member of a cluster.
package struct MemberCluster: OwnCluster, AnsweringCluster {
  private let cluster: SectorCluster
  private let view: CredentialView

  package init(_ cluster: SectorCluster) {
    self.cluster = cluster
    self.view = CredentialView(cluster)
  }

  package var home: TreePath { self.view.home }

  package func answer(_ query: FindQuery) -> FindAnswer? { QueryResponder(self.view).answerWithinHome(to: query) }

  /// Nil if the credential file belongs to this cluster, or if the parent cluster must be asked for it.
  package func redirectToChildCluster(forCredential path: TreePath) -> FindAnswer? {
    guard case .redirect(let redirect) = QueryResponder(self.view).location(ofCredential: path) else { return nil }
    return .redirect(redirect)
  }

  package func hasFormerUser(at path: TreePath) -> Bool { self.cluster.roles.hasFormerUser(at: path) }

  package func confirmsAbsence(of path: TreePath) -> Bool { self.cluster.roles.confirmsAbsence(of: path) }

  package func isAuthoritativeForCredential(_ path: TreePath) -> Bool {
    self.cluster.roles.isAuthoritativeForCredential(path)
  }
  package func confirms(_ credential: VerifiedCredential) -> Bool { self.cluster.roles.confirms(credential) }

  package func hasCurrentState() async -> Bool {
    do { try await self.cluster.waitUntilCurrent() } catch { return false }
    return true
  }

  package func isFilesystemService(_ credential: VerifiedCredential) -> Bool {
    self.cluster.roles.filesystemServiceDirectory(of: credential) != nil
  }

  package func answer(to query: FindQuery) async throws(DiscoveryError) -> FindAnswer {
    guard let answer = self.answer(query) else { throw .permissionDenied }
    return answer
  }

  package func credential(at path: TreePath) async throws(DiscoveryError) -> CredentialLookupResult {
    // Sites and gateways confirm their callers by this answer.
    if self.cluster.credentials.hasExpired(path) { return .answer(.absent(lifetime: AnswerLifetime.negative)) }
    // Look at the stored files first. Those below a directory stay in this cluster when the directory is delegated
    // later.
    if let entry = self.cluster.credentials.entry(path) {
      let stored = StoredCredential(
        bytes: entry.credential.bytes, file: entry.fileID, directory: entry.directory,
        hasFormerUser: self.hasFormerUser(at: path), formerKeyIDs: self.cluster.roles.formerKeyIDs(of: entry))
      return .answer(.file(stored, lifetime: AnswerLifetime.positive))
    }
    return switch QueryResponder(self.view).location(ofCredential: path) {
    case .redirect(let redirect): .answer(.redirect(redirect))
    case .parent: .parent
    case .here: .absent
    }
  }

  package func knownCredentialDigest(_ path: TreePath) -> Digest32? {
    self.cluster.credentials.entry(path).map { Digest32(sha256: $0.credential.bytes) }
  }
}

/// The credential files of a cluster, in the form that `QueryResponder` reads.
private struct CredentialView: ClusterView, Sendable {
  let home: TreePath
  let credentials: CredentialIndex

  init(_ cluster: SectorCluster) {
    self.home = cluster.home.path
    self.credentials = cluster.credentials
  }

  func processes(in directory: TreePath) -> [KnownProcess] {
    self.credentials.processes(in: directory).map(\.process)
  }
}
