// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc doctor`
struct DoctorCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "doctor",
    abstract: "Find problems in the domain, and show how to fix them.",
    discussion: """
      EXAMPLES:
        btrpc doctor
        btrpc doctor /site-b
        btrpc --json doctor | jq '.findings[] | select(.severity == "critical")'

      Run this first when something seems wrong. It checks each node's connection, Raft role, disk, data, \
      certificates, clock, release and tasks, and it checks scheduled backups. It changes nothing.

      The most urgent problem comes first, with a command that fixes it. Replace the words in capitals before you run \
      that command.

      The exit status is 1 if something is wrong. It is 0 if there are only remarks, or none.

      DETAILS:
      The command reports nodes, users, devices, logins and programs whose certificates expire within a month. It also \
      reports clocks that differ by more than two seconds, and nodes that are reachable only through a relay. Remarks \
      cover anonymous access, exceeded quotas, and files that left the trash early in the last seven days.

      It also names background jobs that have been failing for ten seconds, unless they are only waiting for a leader \
      or another node. Gateways report no jobs. Only owners see quotas, tasks and the errors of jobs.

      The command finds the nodes in all directories that you can read. If a check fails, it says so on standard \
      error, or in the JSON field omissions, and the exit status is 1.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: "Also check the nodes at and below this directory, not only those in the profile (default: /).",
    completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func run() async throws {
    let profile: Profile
    do {
      profile = try self.options.loadProfile()
    } catch let error as ProfileError {
      return try self.finish(Diagnosis(error), domain: nil, [])
    }
    guard let start = self.path ?? RemotePath(argument: "/") else { return }
    var configuration = self.options.clientConfiguration
    let limit = min(
      configuration.timeout ?? DomainExamination.slowLinkTimeoutMax, DomainExamination.slowLinkTimeoutMax)
    (configuration.timeout, configuration.reconnectionPatience) = (limit, .zero)
    let result = try await withClient(profile, configuration: configuration) { client in
      await DomainExamination(client: client, start: start).run(profileDirectory: self.options.profileDirectory)
    }
    try self.finish(Diagnosis(result.facts), domain: profile.domain, result.omissions)
  }

  private func finish(_ diagnosis: Diagnosis, domain: String?, _ omissions: [String]) throws {
    if self.options.json {
      try JSONOutput.print(DoctorReport(diagnosis, domain: domain, omissions: omissions))
    } else {
      for line in diagnosis.lines { try CommandOutput.printLine(line) }
      CommandOutput.flushQuietly()
      for omission in omissions { CommandOutput.printError("btrpc: \(omission)") }
    }
    if !diagnosis.isWell { throw ExitCode.failure }
  }
}

/// The output of `btrpc --json doctor`.
struct DoctorReport: Encodable {
  /// Nil if the profile cannot be used.
  var domain: String?
  var isWell: Bool
  /// Number of processes that answer.
  var processCount: Int
  var clusterCount: Int
  var taskCount: Int
  /// Most urgent first.
  var findings: [Finding]
  /// Sentences that say which parts were not examined.
  var omissions: [String]

  init(_ diagnosis: Diagnosis, domain: String?, omissions: [String]) {
    self.domain = domain
    self.isWell = diagnosis.isWell
    self.processCount = diagnosis.answeringProcessCount
    self.clusterCount = diagnosis.clusterCount
    self.taskCount = diagnosis.runningTaskCount
    self.findings = diagnosis.findings
    self.omissions = omissions
  }
}
