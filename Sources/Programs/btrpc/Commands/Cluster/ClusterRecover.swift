// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema

/// `btrpc cluster recover`
struct ClusterRecover: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "recover",
    abstract: "Let one process continue its cluster alone, after most processes were lost for good.",
    discussion: """
      A cluster stops without a majority of its processes, and normally continues when they come back. If they are \
      lost for good, this command lets the process at --address continue alone, with the data that it has. It needs \
      the root principal's key, the file from 'btnode setup'. Without --root-key it changes nothing and shows the \
      processes that are left: choose the one with the longest log.

      Every acknowledged change is stored by a majority. If you choose the right process, only changes that none of \
      the remaining processes has are lost.

      Former members that come back discard their state as soon as one of them reaches the recovered process, and copy \
      its state. They keep the old store beside the new one, named generation-1.superseded-... Lost processes stay on \
      the list until 'btrpc process remove'.

      If the recovered store is later reset to a state before the recovery, the process refuses to start. Move the \
      store away, and let it rejoin; if it is alone, restore a backup. Without a backup, keep the store and remove \
      completedRecovery from node.json: the process repeats the recovery, and all later changes are lost.

      EXAMPLES:
        btrpc --address 10.0.0.3:7001 cluster recover
        btrpc --address 10.0.0.3:7001 cluster recover --root-key /media/safe/root-key.pem
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: ArgumentHelp("The root principal's key.", valueName: "file"), completion: .file())
  var rootKey: String?

  @Flag(help: "Recover despite the objections that are shown. Changes that only other processes have are lost.")
  var acceptLoss = false

  private struct Survey: Encodable {
    var survivor: String
    var best: String
    var members: [RecoveryTable.Row]
    var objections: [String]
  }

  private struct Recovered: Encodable {
    var process: String
    var incarnation: UInt64
    var term: UInt64
    var lastLogIndex: UInt64
  }

  func run(_ client: Client) async throws {
    let survey = try await client.cluster.recoverySurvey()
    let table = RecoveryTable(survey)
    guard let rootKey else {
      if self.options.json {
        return try JSONOutput.print(
          Survey(
            survivor: survey.survivor.process, best: survey.best, members: table.rows, objections: table.objections))
      }
      for line in table.lines { try CommandOutput.printLine(line) }
      return try CommandOutput.printLine(
        Terminal.escaped(
          "nothing was changed; to make \(survey.survivor.process) the only process of the cluster, add --root-key"))
    }
    if !self.options.json { for line in table.lines { try CommandOutput.printLine(line) } }
    guard table.objections.isEmpty || self.acceptLoss else {
      throw CommandFailure(
        "nothing was changed: \(table.objections.joined(separator: "; ")). To recover anyway, use --accept-loss")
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
          lastLogIndex: status.lastLogIndex))
    }
    try CommandOutput.printLine(
      Terminal.escaped(
        "\(status.process) is the only process of its cluster now, in incarnation \(status.incarnation)"))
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
      + survey.processesWithUnknownLogs.map { "\($0) may be running, and its log is unknown" }
  }

  private static func sentence(_ objection: RecoverySurvey.Objection) -> String {
    switch objection {
    case .leaderKnown(let process, let leader) where leader == process: "\(process) leads"
    case .leaderKnown(let process, let leader): "\(process) says that \(leader) leads"
    case .majorityAnswers(let count, let all):
      "\(count) of \(all) processes answer, which is a majority: they continue by themselves when they reach each "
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

  /// The table as text.
  var lines: [String] {
    let header = ["Process", "Incarnation", "Log ends in term", "and at"]
    var lines = Format.table([header] + self.rows.map(Self.cells), right: [1, 2, 3])
    lines.append("")
    for row in self.rows {
      if let problem = row.problem { lines.append(Terminal.escaped("\(row.process): \(problem)")) }
    }
    lines.append(Terminal.escaped("of the processes that answer, \(self.survey.best) has the longest log"))
    for objection in self.objections { lines.append(Terminal.escaped("beware: \(objection)")) }
    return lines
  }
}
