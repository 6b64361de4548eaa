// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema

/// `btrpc cluster recover`
struct ClusterRecover: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "recover",
    abstract: "Restart a cluster from one node, after its quorum was lost permanently.",
    discussion: """
      EXAMPLES:
        btrpc --address 10.0.0.3:7777 cluster recover
        btrpc --address 10.0.0.3:7777 cluster recover --root-key -

      Use this only if the missing nodes are stopped for good. Changes that only they have are lost. Without \
      --root-key, the command only compares the remaining nodes. See docs/recovery.md#most-nodes-are-lost.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("A file with the root key or recovery code; - asks.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Flag(help: "Recover despite the objections that are shown. Changes that only other nodes have are lost.")
  var acceptLoss = false

  private struct Survey: Encodable {
    var survivor: String
    var best: String
    var members: [RecoveryTable.Row]
    var objections: [String]
    var nextSteps: [String]?
  }

  private struct Recovered: Encodable {
    var process: String
    var incarnation: UInt64
    var term: UInt64
    var lastLogIndex: UInt64
    var nextSteps: [String]?
  }

  func run(_ client: Client) async throws {
    // Ask first, because the survey would become stale while the user types.
    if let path: String = self.rootKey { try await LocalFile.onThread { try AuthoritySource.prepareRootKey(path) } }
    let survey = try await client.cluster.recoverySurvey()
    let table = RecoveryTable(survey)
    let steps: [String]? = self.stepsWithoutKeys(survey)
    guard let rootKey else {
      if self.options.json {
        return try JSONOutput.print(
          Survey(
            survivor: survey.survivor.process, best: survey.best, members: table.rows, objections: table.objections,
            nextSteps: steps))
      }
      for line in table.lines { try CommandOutput.printLine(line) }
      try CommandOutput.printLine(Terminal.escaped("nothing was changed; \(table.advice)"))
      return try Self.printSteps(steps)
    }
    if !self.options.json { for line in table.lines { try CommandOutput.printLine(line) } }
    guard table.objections.isEmpty || self.acceptLoss else {
      let reasons: [String] = table.objections + (survey.best == survey.survivor.process ? [] : [table.advice])
      throw CommandFailure(
        "nothing was changed: \(reasons.joined(separator: "; ")). To recover anyway, use --accept-loss")
    }
    let status: Blocktree_V1_ClusterServiceGetStatusResponse
    do {
      status = try await client.cluster.recover(survey, rootKey: rootKey)
    } catch let error as BlocktreeError {
      throw Self.explained(error, survey.survivor.process)
    }
    if self.options.json {
      return try JSONOutput.print(
        Recovered(
          process: status.process, incarnation: status.incarnation, term: status.term,
          lastLogIndex: status.lastLogIndex, nextSteps: steps))
    }
    try CommandOutput.printLine(
      Terminal.escaped(
        "\(status.process) is the only node of its cluster now, in incarnation \(status.incarnation)"))
    try Self.printSteps(steps)
  }

  /// The steps that remain after this command; nil unless only storage-only members of the root cluster answer.
  private func stepsWithoutKeys(_ survey: RecoverySurvey) -> [String]? {
    let answering: [ClusterOverview.Member] = survey.members.filter { (try? $0.own.get()) != nil }
    guard survey.survivor.generation == 1, !answering.isEmpty, answering.allSatisfy({ $0.member.isStorageOnly }) else {
      return nil
    }
    let published: String? = answering.first { $0.member.member == survey.survivor.member }?.member.addresses.first
    let address: String? = self.options.address.count == 1 ? self.options.address.first : published
    return KeylessSurvivors(at: address, needsRecovery: self.rootKey == nil && !survey.survivor.hasLeader).steps
  }

  private static func printSteps(_ steps: [String]?) throws {
    guard let steps else { return }
    try CommandOutput.printLine("")
    try CommandOutput.printLine(
      "Only storage-only members answer, and they cannot decrypt files. If all nodes with keys are lost for good:")
    for step in steps { try CommandOutput.printLine(Terminal.escaped(step)) }
  }

  private static func explained(_ error: BlocktreeError, _ process: String) -> any Error {
    switch (error.reason, error.metadata["cause"]) {
    case (.recoveryRefused?, "LEADER_KNOWN"?):
      CommandFailure("nothing was changed, as \(process) knows a leader; see 'btrpc cluster status'")
    case (.recoveryRefused?, _):
      CommandFailure("nothing was changed, as the state of \(process) has changed meanwhile; try again")
    default: error
    }
  }
}

/// The data for choosing the process with which to recover a cluster.
struct RecoveryTable {
  struct Row: Encodable {
    var process: String
    var vote: Bool
    // The process reports these values itself. They are nil if it does not answer.
    var incarnation: UInt64?
    var lastLogTerm: UInt64?
    var lastLogIndex: UInt64?
    /// Why the process does not answer, or how its store has failed; nil if neither is the case.
    var problem: String?
  }

  let rows: [Row]
  let objections: [String]
  private let survey: RecoverySurvey

  init(_ survey: RecoverySurvey) {
    self.survey = survey
    self.rows = survey.members.map { member in
      var row = Row(process: member.member.process, vote: member.member.vote != .learner)
      switch member.own {
      case .success(let own):
        (row.incarnation, row.lastLogTerm, row.lastLogIndex) = (own.incarnation, own.lastLogTerm, own.lastLogIndex)
        if !own.storeFailure.isEmpty { row.problem = "its store has failed: \(own.storeFailure)" }
      case .failure(let error): row.problem = ErrorText.missingStatusText(for: error)
      }
      return row
    }
    self.objections =
      survey.objections.map(Self.sentence)
      + survey.processesWithUnknownLogs.map { process in
        let own = survey.members.first { $0.member.process == process }?.own
        guard case .failure(let error)? = own, error.isOlderRelease else {
          return "\(process) may be running, and its log is unknown"
        }
        let node: String = error.metadata["process"] ?? process
        return node == process
          ? "\(process) is not lost, but runs an older release; upgrade it"
          : "\(process) may be running behind \(node), which runs an older release; upgrade it"
      }
  }

  private static func sentence(_ objection: RecoverySurvey.Objection) -> String {
    switch objection {
    case .leaderKnown(let process, let leader) where leader == process: "\(process) leads"
    case .leaderKnown(let process, let leader): "\(process) says that \(leader) leads"
    case .majorityAnswers(let count, let all):
      "\(count) of \(all) nodes answer, which is a majority: they continue by themselves when they reach each "
        + "other, unless 'btrpc doctor' says that one refuses another"
    case .longerLog(let process): "\(process) has a longer log"
    case .laterLife(let process, let incarnation):
      "\(process) belongs to incarnation \(incarnation): the cluster was recovered already"
    }
  }

  private static func cells(_ row: Row) -> [String] {
    func text(_ number: UInt64?, otherwise: String = "") -> String { number.map { "\($0)" } ?? otherwise }
    let name = Terminal.escaped(row.process.isEmpty ? "?" : row.process)
    return [
      row.vote ? name : name + " (learner)", text(row.incarnation, otherwise: "?"), text(row.lastLogTerm),
      text(row.lastLogIndex),
    ]
  }

  /// How to recover with the node that has the longest log.
  var advice: String {
    let goal: String = "to make \(self.survey.best) the only node of the cluster"
    if self.survey.best == self.survey.survivor.process { return "\(goal), add '--root-key -'" }
    let address: String? = self.survey.members.first { $0.member.process == self.survey.best }?.member.addresses.first
    return "\(goal), run 'btrpc --address \(address ?? "HOST:PORT") cluster recover --root-key -'"
  }

  /// The table as text.
  var lines: [String] {
    let header = ["Node", "Incarnation", "Log ends in term", "and at"]
    var lines = Format.table([header] + self.rows.map(Self.cells), right: [1, 2, 3])
    lines.append("")
    for row in self.rows {
      if let problem = row.problem { lines.append(Terminal.escaped("\(row.process): \(problem)")) }
    }
    lines.append(Terminal.escaped("of the nodes that answer, \(self.survey.best) has the longest log"))
    for objection in self.objections { lines.append(Terminal.escaped("beware: \(objection)")) }
    return lines
  }
}
