// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc doctor`
struct DoctorCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "doctor",
    abstract: "Find problems of the domain, most urgent first, with the command that fixes each one.",
    discussion: """
      Asks all processes at once whether they can be reached, who leads, and how their disks, data, certificates, \
      clocks, releases and tasks are; and checks scheduled backups. It changes nothing. Replace the words in capitals \
      in the suggested commands.

      It reports certificates that expire within a month, clocks that differ by more than two seconds, and processes \
      that only a relay reaches. Remarks cover anonymous access, exceeded quotas, and early deletions from the trash \
      in the last seven days. Only owners see quotas and tasks.

      It names background jobs that have been failing for ten seconds, unless they only wait for a leader or another \
      process. Only owners see the errors. Gateways and earlier releases report no jobs.

      It searches readable directories for processes for five seconds. Quotas and tasks that it could not list are \
      reported on standard error, or in JSON as omissions.

      Exit status: 0 when nothing is wrong, even if there are remarks; 1 when something is wrong.

      EXAMPLES:
        btrpc doctor
        btrpc doctor /site-b
        btrpc --json doctor | jq -r '.findings[] | select(.severity == "critical").problem'
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: "Also check the processes at and below this directory, not only those in the profile (default: /).",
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
