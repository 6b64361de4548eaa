// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Takes a node out of its site's cluster when its credential is removed, without costing the site its quorum.
///
/// The parent cluster stores the node's credential, but only the site knows whether it needs the node.
struct SiteDeparture: Sendable {
  private let node: TreePath
  private let site: TreePath
  private let generation: Generation
  private let directory: FileID
  private let lookups: RemoteLookups

  /// The site's leader copies the credentials of its members every two seconds.
  private static let confirmationTimeout: Duration = .seconds(15)
  private static let pollInterval: Duration = .milliseconds(200)

  /// Nil unless the credential belongs to a member of a site. Programs, gateways and the nodes of drained sites are not
  /// members.
  init?(of credential: InodeRecord, in directory: InodeRecord, _ lookups: RemoteLookups) {
    guard let file = try? CredentialFile(bytes: credential.credential), file.claims.services.contains(.sector),
      let site = file.claims.domainPath.path.parent, !site.isRoot,
      let generation = directory.attributes.part.servedByGeneration
    else { return nil }
    self.node = file.claims.domainPath.path
    self.site = site
    self.generation = generation
    self.directory = directory.fileID
    self.lookups = lookups
  }

  /// Makes the node leave. If its credential is not removed after that, the node returns within a minute.
  func begin() async throws(FilesystemError) {
    do { _ = try await self.lookups.leaveSite(self.node, self.generation, self.directory) } catch {
      guard let refusal = error as? SectorError else { throw .siteDoesNotAnswer(self.site) }
      switch refusal {
      case .processNeeded, .onlyRelay, .delegated, .notLeader: throw .sector(refusal)
      default: throw .siteDoesNotAnswer(self.site)
      }
    }
  }

  /// Waits until the site knows that the credential is removed. Until then, a new leader would let the node join again.
  func confirm() async throws(FilesystemError) {
    let end: ContinuousClock.Instant = .now + Self.confirmationTimeout
    while (try? await self.lookups.leaveSite(self.node, self.generation, self.directory)) != false {
      guard ContinuousClock.now < end, !Task.isCancelled else { throw .nodeMayStayInSite(self.site) }
      try? await Task.sleep(for: Self.pollInterval)
    }
  }
}
