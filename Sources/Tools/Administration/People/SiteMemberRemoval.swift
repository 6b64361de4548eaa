// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import BlocktreeClient
internal import Trees
package import Trust

/// Removes a node that stores a site's data, without costing the site its quorum.
///
/// The parent cluster stores the node's credential, but only the site knows whether it needs the node. So the node
/// leaves the site's cluster first. If the site cannot do that for this caller, its status decides instead, and the
/// node leaves after its credential is gone.
package struct SiteMemberRemoval {
  typealias Status = Blocktree_V1_ClusterServiceGetStatusResponse

  private let node: TreePath
  private let site: ClusterClient

  /// As long as the root cluster waits for a member to leave.
  private static let quorumWait: Duration = .seconds(10)
  private static let departureWait: Duration = .seconds(30)
  private static let callTimeoutMax: Duration = .seconds(60)
  private static let pollInterval: Duration = .milliseconds(200)
  private static let absenceMillisecondsMin: UInt64 = 1_000

  /// Nil if the credential does not belong to a member of a site, as for programs, gateways and drained sites.
  package init?(_ file: VerifiedCredentialFile, _ client: Client) async throws {
    self.node = file.credential.path
    guard file.services.contains(.sector), let directory = self.node.parent, !directory.isRoot else { return nil }
    do {
      guard try await client.stat("\(directory)").servedByGeneration != nil else { return nil }
      var site: ClusterClient = try await client.cluster(serving: "\(directory)")
      guard site.home == directory else { throw BlocktreeError(code: .unavailable, message: "Its nodes are unknown.") }
      site.timeout = min(site.timeout ?? Self.callTimeoutMax, Self.callTimeoutMax)
      self.site = site
    } catch let error as BlocktreeError {
      throw Self.refusal(error, at: directory)
    }
  }

  /// Returns when the node has left its cluster for good.
  ///
  /// - Parameter removeCredential: called only if the site can do without the node.
  package func run(removeCredential: () async throws -> Void) async throws {
    do { try await self.leaveOrCheckQuorum() } catch let error as BlocktreeError {
      throw Self.refusal(error, at: self.site.home)
    }
    do { try await removeCredential() } catch var error as BlocktreeError where !error.isRefusal {
      error.explanation = Explanation(
        "\(ErrorText.explanation(of: error).fact); the node may not be locked out",
        remedy: "keep it running, and run the command again")
      throw error
    }
    guard try await Self.poll(for: Self.departureWait, { (try? await self.hasLeftForGood()) == true }) else {
      var error: BlocktreeError = BlocktreeError(code: .deadlineExceeded, message: "The node may still be a member.")
      error.explanation = Explanation(
        "its credential is removed, so the parent cluster has locked it out; but \(self.site.home) has not confirmed "
          + "that it has left, and may still accept it, or need it for a quorum",
        remedy: "keep it running until 'btrpc cluster status --path \(ShellWord.quoted("\(self.site.home)"))' "
          + "no longer lists it")
      throw error
    }
  }

  private func leaveOrCheckQuorum() async throws {
    if try await self.removeMemberIfPossible() != nil { return }
    var isOnlyMember: Bool = false
    let isDispensable: Bool = try await Self.poll(for: Self.quorumWait) {
      guard let status = try await self.site.leaderStatus() else { return false }
      isOnlyMember = status.members.count == 1
      return Self.hasQuorum(without: self.node, status)
    }
    guard isDispensable else {
      throw BlocktreeError(
        code: .failedPrecondition, reason: isOnlyMember ? .delegated : .processNeeded,
        message: "The cluster needs this node now.",
        metadata: ["process": "\(self.node)", "directory": "\(self.site.home)"])
    }
  }

  private func hasLeftForGood() async throws -> Bool {
    if let mayReturn = try await self.removeMemberIfPossible() { return !mayReturn }
    guard let status = try await self.site.leaderStatus() else { return false }
    return !status.membershipIsChanging && !status.members.contains { $0.process == "\(self.node)" }
  }

  /// Returns whether the node may return; nil if the caller is not an owner.
  private func removeMemberIfPossible() async throws -> Bool? {
    do { return try await self.site.removeMember(self.node) } catch let error as BlocktreeError {
      guard error.reason == .permissionDenied else { throw error }
      return nil
    }
  }

  /// Whether most of the other voters are running, according to the leader's status.
  static func hasQuorum(without node: TreePath, _ status: Status) -> Bool {
    guard !status.membershipIsChanging else { return false }
    let voters: [Blocktree_V1_ClusterMember] = status.members.filter { $0.vote == .voter && $0.process != "\(node)" }
    return 2 * voters.count { $0.progress.silenceMs < Self.absenceMillisecondsMin } > voters.count
  }

  private static func poll(for length: Duration, _ isDone: () async throws -> Bool) async throws -> Bool {
    let end: ContinuousClock.Instant = .now + length
    while try await !isDone() {
      guard ContinuousClock.now < end else { return false }
      try await Task.sleep(for: Self.pollInterval)
    }
    return true
  }

  private static func refusal(_ error: BlocktreeError, at site: TreePath) -> BlocktreeError {
    let name: String = ShellWord.quoted("\(site)")
    let (fact, remedy): (String, String) =
      switch error.reason {
      case .delegated:
        ("this is the last node of the site \(site)", "add another one, or run 'btrpc node drain \(name)'")
      case .processNeeded:
        (
          "the site \(site) needs this node now, as other nodes do not run, or lack its data",
          "see 'btrpc cluster status --path \(name)'"
        )
      default:
        (
          "the site \(site) has not confirmed that it can do without this node (\(ErrorText.explanation(of: error).fact))",
          "see 'btrpc doctor'"
        )
      }
    let force: String =
      error.reason == .delegated
      ? "even 'btrpc node remove --force' keeps the last node, which has the only copy of the site's files"
      : "'btrpc node remove --force' does not ask the site, which can cost it its quorum or the only copy of its files"
    var refusal: BlocktreeError = error
    refusal.explanation = Explanation("\(fact); the node is not locked out", remedy: "\(remedy); \(force)")
    return refusal
  }
}
