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
        btrpc --json doctor | jq '.findings[] | select(.severity == "critical")'

      The command changes nothing. See docs/operating.md#run-the-doctor.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(
    help: "Where to look for nodes, besides the profile (default: /).",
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
