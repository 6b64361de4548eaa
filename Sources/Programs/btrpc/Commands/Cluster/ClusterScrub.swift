// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema

/// `btrpc cluster scrub`
struct ClusterScrub: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "scrub",
    abstract: "Verify the data on each node now, and repair damage.",
    discussion: """
      EXAMPLES:
        btrpc cluster scrub --wait
        btrpc cluster scrub --rate 100 --address 192.0.2.7:7777

      With --address, only that node is scrubbed. With --wait, the exit status is 1 if damage remains. \
      See docs/recovery.md#damaged-data.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var scope: ClusterScope

  @Flag(help: "Wait until all nodes are done, and print the results.")
  var wait = false

  @Option(
    name: .customLong("rate"),
    help: ArgumentHelp(
      "How fast, in MiB a second or as in 500K/s (default: as each node is set).", valueName: "rate"),
    transform: {
      try SizeArgument.parse($0.hasSuffix("/s") ? String($0.dropLast(2)) : $0, unit: 1 << 20, in: 0...1 << 40)
    })
  var bytesPerSecond: UInt64 = 0

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  /// How long `--wait` waits for a process that does not answer, before it reports a problem. The time does not count
  /// while the process gets a new store.
  private static let silenceTimeout = Duration.seconds(300)

  func run(_ client: Client) async throws {
    let cluster = try await self.scope.cluster(client)
    let members = try await self.membersToScrub(cluster)
    var results = await withTaskGroup(of: (Int, ScrubResult).self) { tasks in
      for (number, member) in members.enumerated() {
        tasks.addTask { (number, await self.beginScrub(member, cluster)) }
      }
      return await tasks.reduce(into: [Int: ScrubResult]()) { $0[$1.0] = $1.1 }
    }
    if self.wait { await self.waitForScrubs(members, &results, cluster) }
    let sorted = members.indices.compactMap { results[$0] }
    if self.options.json {
      try JSONOutput.print(sorted)
    } else {
      for line in sorted.flatMap(\.lines) { try CommandOutput.printLine(line) }
    }
    if sorted.contains(where: \.hasProblem) { throw ExitCode.failure }
  }

  /// The members to verify: all, or only the one at the address that the user gave.
  private func membersToScrub(_ cluster: ClusterClient) async throws -> [Blocktree_V1_ClusterMember] {
    if self.options.address.isEmpty { return try await cluster.overview().members.map(\.member) }
    let status = try await cluster.status()
    guard let member = status.members.first(where: { $0.member == status.member }) else {
      throw CommandFailure("\(status.process) is not a member of the cluster at present")
    }
    return [member]
  }

  private func beginScrub(_ member: Blocktree_V1_ClusterMember, _ cluster: ClusterClient) async -> ScrubResult {
    do {
      let pass = try await cluster.beginScrub(of: member, rate: self.bytesPerSecond)
      return ScrubResult(process: member.process, pass: pass)
    } catch {
      return ScrubResult(process: member.process, problem: (error as? BlocktreeError)?.message ?? "\(error)")
    }
  }

  private static func isGettingStore(_ member: Blocktree_V1_ClusterMember, _ cluster: ClusterClient) async -> Bool {
    let members: [Blocktree_V1_ClusterMember] = (try? await cluster.overview())?.view.members ?? []
    return members.contains {
      $0.process == member.process && $0.progress.hasCatchUp && !$0.progress.catchUp.lacksSpace
    }
  }

  /// Polls the members until all have finished.
  private func waitForScrubs(
    _ members: [Blocktree_V1_ClusterMember], _ results: inout [Int: ScrubResult], _ cluster: ClusterClient
  ) async {
    let progress = ProgressLine("verifying", total: nil, isQuiet: self.quiet || self.options.json)
    defer { progress.finish() }
    let notes = members.map { _ in progress.makeFileCallback() }
    var waiting = Set(members.indices.filter { results[$0]?.pass != nil })
    var lastHeard = members.map { _ in ContinuousClock.now }
    while !waiting.isEmpty, !Task.isCancelled {
      for number in waiting.sorted() {
        // A process does not answer while its store is being replaced.
        guard let status = try? await cluster.status(of: members[number]), status.hasScrub else {
          guard lastHeard[number] + Self.silenceTimeout < .now else { continue }
          if await Self.isGettingStore(members[number], cluster) {
            // Also allow for opening the store afterwards.
            lastHeard[number] = .now + Self.silenceTimeout
          } else {
            results[number]?.problem = "it has stopped answering"
            waiting.remove(number)
          }
          continue
        }
        lastHeard[number] = .now
        let scrub = status.scrub
        notes[number](scrub.hasRunning ? scrub.running.verifiedBytes : scrub.last.verifiedBytes)
        results[number]?.update(status, is: members[number])
        if scrub.hasLast, scrub.last.number >= results[number]?.pass ?? 0 { waiting.remove(number) }
      }
      if !waiting.isEmpty { try? await Task.sleep(for: .milliseconds(300)) }
    }
  }
}

/// The result of the verification at one process.
struct ScrubResult: Encodable, Sendable {
  var process: String
  var pass: UInt64?
  /// Nil until the pass is done.
  var isDone: Bool?
  var verifiedBytes: UInt64?
  var found: UInt64?
  var healed: UInt64?
  /// Whether the process has replaced its store.
  var hasNewStore: Bool?
  var damages: [String]?
  var omittedDamages: UInt64?
  var problem: String?

  mutating func update(_ status: Blocktree_V1_ClusterServiceGetStatusResponse, is member: Blocktree_V1_ClusterMember) {
    let last = status.scrub.last
    self.hasNewStore = status.member != member.member ? true : nil
    guard status.scrub.hasLast, last.number >= self.pass ?? 0 else { return }
    self.isDone = true
    self.verifiedBytes = last.verifiedBytes
    self.found = last.found
    self.healed = last.healed
    self.damages = status.scrub.damages.map(ScrubText.line)
    self.omittedDamages = status.scrub.omittedDamages == 0 ? nil : status.scrub.omittedDamages
  }

  var hasProblem: Bool {
    self.problem != nil || !(self.damages ?? []).isEmpty || (self.omittedDamages ?? 0) > 0
  }

  var lines: [String] {
    if let problem { return [Terminal.escaped("\(self.process): \(problem)")] }
    guard self.isDone == true else {
      return [Terminal.escaped("\(self.process): verifying, pass \(self.pass ?? 0)")]
    }
    let bytes = "\(Format.size(self.verifiedBytes ?? 0))B verified"
    var result = ScrubText.found(self.found ?? 0, healed: self.healed ?? 0)
    if self.hasNewStore == true { result += "; it has a new store, as the old store was damaged" }
    let more = self.omittedDamages.map { ["  and \($0) more"] } ?? []
    return (["\(self.process): \(bytes), \(result)"] + (self.damages ?? []).map { "  \($0)" } + more)
      .map(Terminal.escaped)
  }
}
