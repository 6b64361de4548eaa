// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema

/// `btrpc cluster`
struct ClusterCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "cluster",
    abstract: "Manage a cluster: the nodes that store the same directory.",
    discussion: """
      EXAMPLES:
        btrpc cluster status
        btrpc cluster scrub --wait

      See docs/clusters.md.
      """,
    subcommands: [
      ClusterStatusCommand.self,
      ClusterTransfer.self,
      ClusterScrub.self,
      ClusterRecover.self,
      ClusterBackup.self,
      ClusterVerifyBackup.self,
    ])
}

/// `btrpc cluster transfer`
struct ClusterTransfer: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "transfer",
    abstract: "Make another node the leader.",
    discussion: """
      EXAMPLES:
        btrpc cluster transfer
        btrpc cluster transfer --to /node2

      See docs/clusters.md#node-failure.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var scope: ClusterScope

  @Option(
    help: ArgumentHelp(
      "The new leader (default: the node whose log is most up to date).", valueName: "node"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var to: RemotePath?

  private struct Leader: Encodable {
    var leader: String
    var term: UInt64
  }

  func run(_ client: Client) async throws {
    let answer: Blocktree_V1_TransferLeadershipResponse
    do {
      answer = try await self.scope.cluster(client).transferLeadership(to: self.to?.text)
    } catch let error as BlocktreeError {
      throw self.explained(error)
    }
    if answer.willHandBack {
      CommandOutput.printNote(
        "\(answer.leader.process) has no keys, so it will hand leadership back to a node that has them")
    }
    if self.options.json {
      return try JSONOutput.print(Leader(leader: answer.leader.process, term: answer.term))
    }
    try CommandOutput.printLine(Terminal.escaped("\(answer.leader.process) leads in term \(answer.term)"))
  }

  private func explained(_ error: BlocktreeError) -> any Error {
    let target = self.to?.pathInDomain ?? "another node"
    switch (error.reason, error.metadata["cause"]) {
    case (.notFound?, _): return CommandFailure("\(target): this is not a member of the cluster")
    case (.transferFailed?, "UNDER_WAY"?):
      return CommandFailure("leadership is being transferred already; see 'btrpc cluster status'")
    case (.transferFailed?, "UNFIT"?):
      return CommandFailure(
        (self.to.map { "\($0.pathInDomain) cannot lead, as it has no vote or cannot write" }
          ?? "no other node can lead: none has a vote, answers and can write")
          + "; see 'btrpc cluster status'")
    case (.transferFailed?, "TIMEOUT"?):
      return CommandFailure("\(target) did not take over in time; the former leader still leads")
    case (.transferFailed?, _):
      return CommandFailure("the former leader has stepped down, and no new leader is known yet; try again")
    default: return error
    }
  }
}
