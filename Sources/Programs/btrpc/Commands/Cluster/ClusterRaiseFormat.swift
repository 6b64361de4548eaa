// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema

/// `btrpc cluster raise-format`
struct ClusterRaiseFormat: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "raise-format",
    abstract: "Upgrade a cluster's storage format, to enable newer features.",
    discussion: """
      EXAMPLES:
        btrpc cluster raise-format
        btrpc cluster raise-format --level 2 --path /site-b

      Some features need a newer storage format, and the manual says which format level. 'btrpc cluster status' shows \
      the current level, and whether all nodes support a higher one.

      This cannot be undone: earlier releases cannot open the data afterwards, so you cannot downgrade to them. All \
      nodes of the cluster must be running. Only the owner of / or of the cluster's directory can do this.

      DETAILS:
      The command waits about ten seconds for all nodes to apply the level. It names the nodes that have not \
      (unconfirmedProcesses in JSON), but still succeeds. Those nodes apply the level when they catch up, and until \
      then an earlier release can open their stores. Run the command again to check.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var scope: ClusterScope

  @Option(
    help: ArgumentHelp("The new level (default: the highest one that the leader supports).", valueName: "number"))
  var level: UInt32?

  private struct Raised: Encodable {
    var formatLevel: UInt32
    /// The processes that have not confirmed the level; nil if no process answered.
    var unconfirmedProcesses: [String]?
  }

  private static let confirmationTimeout = Duration.seconds(10)

  func validate() throws {
    guard self.level != 0 else { throw ValidationError("The lowest level is 1.") }
  }

  func run(_ client: Client) async throws {
    var cluster = try await self.scope.cluster(client)
    let level: UInt32
    do {
      level = try await cluster.raiseFormatLevel(to: self.level)
    } catch let error as BlocktreeError {
      throw Self.explained(error)
    }
    cluster.timeout = Self.confirmationTimeout
    let unconfirmed = try await Self.waitForMembers(toApply: level, within: Self.confirmationTimeout, cluster.overview)
    await UncoveredClusters.printNote(below: cluster, client)
    if self.options.json { return try JSONOutput.print(Raised(formatLevel: level, unconfirmedProcesses: unconfirmed)) }
    try CommandOutput.printLine("the cluster has format level \(level)")
    guard unconfirmed != [] else { return }
    CommandOutput.flushQuietly()
    let processes = unconfirmed?.joined(separator: ", ") ?? "the nodes"
    CommandOutput.printError(
      Terminal.escaped(
        "btrpc: \(processes) did not confirm the level, and may still start with an earlier release; "
          + "run this command again to check"))
  }

  /// Asks the members until all have applied a level. The leader's answer only says that a majority has stored it.
  ///
  /// - Returns: the members that have not confirmed the level in time; nil if no process answered.
  static func waitForMembers(
    toApply level: UInt32, within timeout: Duration, _ overview: () async throws -> ClusterOverview
  ) async throws -> [String]? {
    // Every store has the first level, and earlier releases report none.
    guard level > 1 else { return [] }
    let deadline = ContinuousClock.now + timeout
    var confirmed: Set<UInt64> = []
    var unconfirmed: [String]?
    while true {
      if let members = try? await overview().members {
        for member in members where ((try? member.own.get())?.formatLevel ?? 0) >= level {
          confirmed.insert(member.member.member)
        }
        unconfirmed = members.filter { !confirmed.contains($0.member.member) }.map { ClusterReport.Member($0).name }
      }
      if unconfirmed == [] || ContinuousClock.now >= deadline { return unconfirmed }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// An error that says what to do after a refusal.
  static func explained(_ error: BlocktreeError) -> any Error {
    guard error.reason == .formatLevelRefused else { return error }
    let named = error.metadata["processes"]?.replacing(",", with: ", ")
    let processes = named ?? "some nodes"
    switch error.metadata["cause"] {
    case "TOO_OLD"?:
      return CommandFailure("nothing was changed: \(processes) must first get a newer release")
    case "UNREACHABLE"?:
      return CommandFailure("nothing was changed: no answer from \(processes); start all nodes of the cluster")
    case "CHANGING"?:
      return CommandFailure("nothing was changed: a node is being added or removed; try again when that is done")
    default: return error
    }
  }
}
