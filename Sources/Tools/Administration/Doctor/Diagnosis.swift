// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

/// A problem or a remark about a domain.
package struct Finding: Hashable, Sendable, Encodable {
  /// The same levels as in alerts.
  package enum Severity: String, Hashable, Sendable, Encodable, Comparable {
    /// Something does not work, or data is lost.
    case critical
    /// Everything works, but something needs attention soon, or would not survive another failure.
    case warning
    /// A suggestion. Nothing is wrong.
    case info

    private var order: Int {
      switch self {
      case .critical: 0
      case .warning: 1
      case .info: 2
      }
    }

    package static func < (left: Self, right: Self) -> Bool { left.order < right.order }
  }

  package var severity: Severity
  /// The affected processes, directories or files.
  package var about: [String]
  /// The problem, as a clause.
  package var problem: String
  /// The remedy, as a clause.
  package var remedy: String
  /// The command to run. The user must replace words in capital letters.
  package var command: String?
  /// Advice for less likely causes, as clauses. It follows the command.
  package private(set) var alternatives: String?
  /// The relevant page of the manual, relative to the top of the project, as in alerts.
  package var manual: String?

  init(_ severity: Severity, _ about: [String], _ problem: String, _ remedy: String, _ command: String? = nil) {
    self.severity = severity
    self.about = about
    self.problem = problem
    self.remedy = remedy
    self.command = command
  }

  mutating func addAlternative(_ advice: String) {
    self.alternatives = self.alternatives.map { "\($0); \(advice)" } ?? advice
  }
}

/// The findings that follow from the facts about a domain, most urgent first.
package struct Diagnosis: Sendable {
  package let findings: [Finding]
  /// Number of processes that answer.
  package let answeringProcessCount: Int
  package let clusterCount: Int
  /// Number of running background tasks.
  package let runningTaskCount: Int
  /// Whether the caller may see only a part of the domain.
  private let isRestricted: Bool

  package init(_ facts: DomainFacts) {
    let clusters = facts.clusters
    var findings = Self.findingsByManualPage(facts, clusters).flatMap { page, findings in
      findings.map { finding in
        var finding = finding
        finding.manual = finding.manual ?? "docs/\(page)"
        return finding
      }
    }
    // Any other problem probably explains the gaps.
    if let gap = facts.gaps.first, findings.allSatisfy({ $0.severity == .info }) {
      var finding: Finding = Finding(.warning, [], "the examination is incomplete: \(gap)", "try again", "btrpc doctor")
      finding.manual = "docs/operating.md#run-the-doctor"
      findings.append(finding)
    }
    // Within a severity, list causes before their consequences.
    self.findings = findings.enumerated().sorted {
      ($0.element.severity, $0.offset) < ($1.element.severity, $1.offset)
    }.map(\.element)
    self.answeringProcessCount = facts.processes.count { $0.examination != nil }
    self.isRestricted = facts.isRestricted || facts.isAnonymous
    self.clusterCount = clusters.count
    self.runningTaskCount = facts.tasks?.count { !$0.isOver } ?? 0
  }

  /// All findings, each with the default page of the manual.
  private static func findingsByManualPage(
    _ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]
  ) -> [(page: String, [Finding])] {
    [
      ("upgrades.md#upgrade-the-nodes", self.outdatedNodes(facts)),
      (
        "firewalls.md#when-an-address-changes",
        facts.staleAddresses.map { $0.finding(profileDirectory: facts.profileDirectory) }
      ),
      ("recovery.md#a-restore-has-left-a-node-out", self.leftOutNodes(facts)),
      ("recovery.md#only-storage-only-nodes-survive", KeylessSurvivors.findings(facts, clusters)),
      ("recovery.md#one-node-is-bad", self.formerIncarnations(facts, clusters)),
      ("recovery.md#one-node-is-bad", self.outdatedMemberships(facts, clusters)),
      ("recovery.md#most-nodes-are-lost", self.leaderless(facts, clusters)),
      ("recovery.md#a-node-was-rolled-back", self.rolledBackMembers(clusters)),
      ("clusters.md#node-failure", self.unresponsive(facts, clusters)),
      ("clusters.md#remove-or-replace-a-node", LostNodes.replacements(facts, clusters)),
      ("recovery.md#restore", self.silentDomain(facts) + LostNodes.restores(facts, clusters)),
      ("recovery.md#one-node-is-bad", self.failedStores(facts)),
      ("recovery.md#damaged-data", self.storageDamage(facts)),
      ("recovery.md#restore", facts.keylessDirectories.compactMap { $0.finding(facts) }),
      ("sharing.md#permissions", facts.lockedRoot?.findings ?? []),
      ("recovery.md#users-who-were-removed-after-the-backup", MisplacedKeys.strayKeys(in: clusters)),
      ("clusters.md#revoke-a-removed-node", MissingStatements.revocations(in: clusters)),
      ("recovery.md#the-owners-profile-is-lost", MissingStatements.resets(in: clusters)),
      ("operating.md#renew-certificates", self.certificates(facts) + EndingCredential.findings(facts)),
      ("disks.md#too-little-space-to-catch-up", self.membersWithoutRoom(facts, clusters)),
      ("disks.md#a-full-disk", self.disks(facts)),
      ("disks.md#btrfs", self.unprotectedStores(facts)),
      ("quotas.md#at-the-limit", self.exceededSpaceLimits(facts)),
      ("quotas.md#the-trash-makes-room", self.earlyDeletions(facts)),
      ("backups.md#choose-a-target", facts.dependentBackupTargets),
      ("backups.md#when-a-backup-fails", self.backups(facts)),
      ("guarantees.md#clocks-and-caches", self.wrongClocks(facts)),
      ("clusters.md#cluster-status", self.laggingMembers(clusters)),
      ("clusters.md#a-storage-only-node-leads", self.keylessLeaders(facts, clusters)),
      ("clusters-reference.md#gateways", facts.isolatedKeylessSites.map(self.isolatedKeylessSite)),
      ("sites.md#storage-only-nodes-and-gateways", facts.demotedNodes.map(self.demotedNode)),
      ("clusters.md#the-leader-is-far-away", facts.processes.compactMap(Finding.init(distantLeader:))),
      ("operating.md#run-the-doctor", self.tasks(facts) + self.failingJobs(facts)),
      ("operating.md#nodes-run-different-releases", self.releaseMismatches(facts)),
      ("clusters.md#add-a-node", self.awaitingMembership(facts)),
      ("firewalls.md", self.relayedProcesses(facts)),
      ("clusters.md#add-a-node", self.smallClusters(facts, clusters)),
      ("security.md#what-to-do", facts.isOpenToAnonymous ? [self.anonymousReaders] : []),
      ("sharing.md#isolate-a-directorys-key", MisplacedKeys.nodeOnlyKeys(in: facts)),
      ("security.md#a-stolen-disk", MisplacedKeys.rootKeys(in: facts)),
    ]
  }

  /// Only a remark, because a domain may be public on purpose.
  private static let anonymousReaders: Finding = Finding(
    .info, ["/"], "anonymous callers can read /, and all files with default modes outside closed and shared folders",
    "shut them out, unless the domain is meant to be public", "btrpc chmod o= /")

  /// The diagnosis if the profile cannot be used.
  package init(_ error: ProfileError) {
    var finding: Finding = Finding(.critical, [error.path], "the profile cannot be used", error.description)
    if error.problem == .missing {
      finding.remedy += "; if the owner's profile is lost, make another"
      finding.command = "btrpc profile recover --root-key - --address HOST:PORT PROFILE"
    }
    self.isRestricted = false
    self.findings = [finding]
    (self.answeringProcessCount, self.clusterCount, self.runningTaskCount) = (0, 0, 0)
  }

  /// Whether no finding needs attention.
  package var isWell: Bool { self.findings.allSatisfy { $0.severity == .info } }

  /// The findings as text: problem, remedy and page of the manual. Remarks have no page.
  package var lines: [String] {
    var lines: [String] = []
    if self.isWell {
      func counted(_ count: Int, _ one: String, _ many: String) -> String { "\(count) \(count == 1 ? one : many)" }
      let tasks = self.runningTaskCount == 0 ? "" : ", \(counted(self.runningTaskCount, "task", "tasks")) under way"
      let verdict: String = self.isRestricted ? "No problems in the part that you may see" : "All is well"
      lines.append(
        "\(verdict): \(counted(self.answeringProcessCount, "node", "nodes")) in "
          + "\(counted(self.clusterCount, "cluster", "clusters"))\(tasks)")
    }
    for (index, finding) in self.findings.enumerated() {
      let mark = finding.severity == .info ? "- " : "\(index + 1). "
      lines.append(mark + finding.problem)
      lines.append(
        String(repeating: " ", count: mark.count) + finding.remedy + (finding.command.map { ": \($0)" } ?? ""))
      if let alternatives = finding.alternatives {
        lines.append(String(repeating: " ", count: mark.count) + alternatives)
      }
      if finding.severity != .info, let manual = finding.manual {
        lines.append(String(repeating: " ", count: mark.count) + "see \(manual)")
      }
    }
    return lines.map(Terminal.escaped)
  }

  /// Joins names for a sentence, and shortens long lists.
  package static func list(_ names: [String]) -> String {
    let shown = names.prefix(4)
    if names.count > shown.count { return shown.joined(separator: ", ") + " and \(names.count - shown.count) more" }
    return shown.count < 2
      ? shown.joined() : shown.dropLast().joined(separator: ", ") + " and " + (shown.last ?? "")
  }
}

/// Findings about keys and authorities that the nodes refuse, but that clients still trust.
enum MissingStatements {
  private static let namedPathCountMax: Int = 5

  static func revocations(in clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter { !$0.view.unrevokedKeys.isEmpty }.map { (cluster: DomainFacts.Cluster) -> Finding in
      let paths: [String] = cluster.view.unrevokedKeys.map(\.path)
      let named: String = paths.prefix(Self.namedPathCountMax).joined(separator: ", ")
      let rest: String = paths.count > Self.namedPathCountMax ? " and other nodes" : ""
      let argument: String = cluster.directory == "/" ? "" : " \(ShellWord.quoted(cluster.directory))"
      return Finding(
        .warning, [cluster.directory], "clients still accept the former keys of \(named)\(rest)",
        "revoke them with a profile that has an intermediate CA", "btrpc node revoke\(argument)")
    }
  }

  static func resets(in clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter(\.view.lacksCaReset).map { (cluster: DomainFacts.Cluster) -> Finding in
      Finding(
        .warning, [cluster.directory], "clients still trust nodes that the owner's previous profile certifies",
        "recover the owner's profile once more, while all sites are reachable",
        "btrpc profile recover --root-key - NEW-PROFILE")
    }
  }
}
