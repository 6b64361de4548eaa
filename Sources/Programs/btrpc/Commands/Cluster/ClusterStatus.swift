// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import BlocktreeSchema

/// `btrpc cluster status`
struct ClusterStatusCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the state of a cluster and of each of its nodes.",
    discussion: """
      EXAMPLES:
        btrpc cluster status
        btrpc cluster status --path /site-b

      See docs/clusters.md#cluster-status.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var scope: ClusterScope

  func run(_ client: Client) async throws {
    let report = ClusterReport(try await self.scope.cluster(client).overview())
    if self.options.json { return try JSONOutput.print(report) }
    for line in report.lines { try CommandOutput.printLine(line) }
  }
}

/// The output of `btrpc cluster status`.
struct ClusterReport: Encodable {
  struct Member: Encodable {
    var id: String
    var process: String
    var addresses: [String]
    var vote: String
    // The leader reports the following values. They are nil if no leader answers.
    var matchIndex: UInt64?
    var nextIndex: UInt64?
    var lag: UInt64?
    var silenceMilliseconds: UInt64?
    var replication: String?
    /// Nil unless the process needs a snapshot.
    var catchUp: CatchUpStatus?
    // The process reports the following values itself. They are nil if it does not answer, except `isWritable`, which
    // the leader reports, too.
    var role: String?
    var term: UInt64?
    var commitIndex: UInt64?
    var appliedIndex: UInt64?
    var lastLogIndex: UInt64?
    var isWritable: Bool?
    var usedBytes: UInt64?
    var allocatedBytes: UInt64?
    var freeBytes: UInt64?
    var logBytes: UInt64?
    var scrub: Scrub?
    /// Stores in the process's directory that it no longer uses. The user can examine and remove them.
    var storesSetAside: [String]?
    /// Why the store does not work, or why the process did not answer.
    var problem: String?
    /// Further remarks, printed below the table.
    fileprivate var remarks: [String] = []

    private enum CodingKeys: String, CodingKey {
      case id, process, addresses, vote, matchIndex, nextIndex, lag, silenceMilliseconds, replication, role, term
      case commitIndex, appliedIndex, lastLogIndex, isWritable, usedBytes, allocatedBytes, freeBytes, logBytes
      case scrub, storesSetAside, problem, catchUp
    }
  }

  /// The verification of a process's stored data.
  struct Scrub: Encodable {
    struct Pass: Encodable {
      var number: UInt64
      /// The start time, in the format of RFC 3339.
      var start: String
      var end: String?
      var verifiedBytes: UInt64
      var expectedBytes: UInt64
      var found: UInt64
      var healed: UInt64

      init(_ pass: Blocktree_V1_ClusterScrubPass) {
        self.number = pass.number
        self.start = Timestamp(clampingSeconds: Double(pass.startTime)).description
        self.end = pass.endTime == 0 ? nil : Timestamp(clampingSeconds: Double(pass.endTime)).description
        self.verifiedBytes = pass.verifiedBytes
        self.expectedBytes = pass.expectedBytes
        self.found = pass.found
        self.healed = pass.healed
      }
    }

    /// The text for the table: the progress of the running pass; otherwise, when the last pass ended.
    fileprivate var state: String
    var running: Pass?
    var last: Pass?
    /// Damaged data that was not healed.
    var damages: [String]
    var omittedDamages: UInt64

    private enum CodingKeys: String, CodingKey { case running, last, damages, omittedDamages }

    init(_ scrub: Blocktree_V1_ClusterScrub) {
      self.state = ScrubText.progressOrEndTime(scrub)
      self.running = scrub.hasRunning ? Pass(scrub.running) : nil
      self.last = scrub.hasLast ? Pass(scrub.last) : nil
      self.damages = scrub.damages.map(ScrubText.line)
      self.omittedDamages = scrub.omittedDamages
    }
  }

  var generation: UInt64
  /// 1 at first, incremented by each recovery.
  var incarnation: UInt64
  /// The process whose view this is: the leader if it answers.
  var answeredBy: String
  var term: UInt64
  /// The leader according to the process in `answeredBy`; nil if that process knows none.
  var leader: String?
  var commitIndex: UInt64
  var lastLogIndex: UInt64
  var membershipIndex: UInt64
  var membershipIsChanging: Bool
  var transferTarget: String?
  var members: [Member]
  /// The outdated members, and the outdated nodes of other kinds that a member has refused; nil for none.
  var nodesToUpgrade: [String]?

  init(_ overview: ClusterOverview) {
    let view = overview.view
    self.generation = view.generation
    self.incarnation = max(view.incarnation, 1)
    self.answeredBy = view.process
    self.term = view.term
    self.leader = view.hasLeader ? view.leader.process : nil
    self.commitIndex = view.commitIndex
    self.lastLogIndex = view.lastLogIndex
    self.membershipIndex = view.membershipIndex
    self.membershipIsChanging = view.membershipIsChanging
    self.transferTarget = view.members.first { $0.member == view.transferTarget }?.process
    self.members = overview.members.map(Member.init)
    var outdated: Set<String> = Set(overview.members.flatMap { (try? $0.own.get())?.nodesToUpgrade ?? [] })
    outdated.subtract(view.members.map(\.process))
    for member in overview.members {
      guard case .failure(let error) = member.own, error.isOlderRelease else { continue }
      outdated.insert(error.metadata["process"] ?? member.member.process)
    }
    self.nodesToUpgrade = outdated.isEmpty ? nil : outdated.sorted()
  }

  /// Empty in the first incarnation.
  private var incarnationText: String { self.incarnation > 1 ? "incarnation \(self.incarnation), " : "" }

  private var leaderText: String {
    guard let leader else { return "none is known, according to \(self.answeredBy)" }
    return leader == self.answeredBy ? leader : "\(leader), according to \(self.answeredBy)"
  }

  /// The report as text.
  var lines: [String] {
    var rows = [
      ["generation:", "\(self.generation), \(self.incarnationText)term \(self.term)"],
      ["leader:", self.leaderText],
      ["log:", "committed to \(self.commitIndex), ends at \(self.lastLogIndex)"],
    ]
    if self.membershipIsChanging { rows.append(["membership:", "is changing"]) }
    if let target = self.transferTarget { rows.append(["leadership:", "is being transferred to \(target)"]) }
    let header = ["Node", "Role", "Term", "Applied", "Lag", "Heard", "Used", "Log", "Free", "Scrubbed"]
    var lines = Format.table(rows.map { $0.map(Terminal.escaped) })
    lines.append("")
    lines += Format.table([header] + self.members.map(\.memberRow), right: [2, 3, 4, 5, 6, 7, 8])
    let problems = self.members.filter { $0.problem != nil }
    let others: [String] = (self.nodesToUpgrade ?? []).filter { !self.members.map(\.process).contains($0) }
    if !problems.isEmpty || !others.isEmpty { lines.append("") }
    for member in problems { lines.append(Terminal.escaped("\(member.name): \(member.problem ?? "")")) }
    lines += others.map { Terminal.escaped("\($0): \(ErrorText.olderReleaseText)") }
    let remarks = self.members.flatMap { member in member.remarks.map { "\(member.name): \($0)" } }
    if !remarks.isEmpty { lines.append("") }
    lines += remarks.map(Terminal.escaped)
    return lines
  }
}

extension ClusterReport.Member {
  init(_ member: ClusterOverview.Member) {
    let known = member.member
    self.id = Hex.text(of: known.member)
    self.process = known.process
    self.addresses = known.addresses
    self.vote =
      switch known.vote {
      case .voter: "voter"
      case .coming: "coming"
      case .going: "going"
      case .learner: "learner"
      case .unspecified, .UNRECOGNIZED: "unknown"
      }
    if known.hasProgress {
      let progress = known.progress
      self.matchIndex = progress.matchIndex
      self.nextIndex = progress.nextIndex
      self.lag = progress.lag
      self.silenceMilliseconds = progress.silenceMs
      self.replication =
        switch progress.replication {
        case .probing: "probing"
        case .replicating: "replicating"
        case .snapshot: "snapshot"
        case .unspecified, .UNRECOGNIZED: "unknown"
        }
      self.isWritable = progress.isWritable
      self.catchUp = CatchUpStatus(progress)
      if let catchUp { self.remarks.append("it \(catchUp.text)") }
    }
    switch member.own {
    case .success(let own): self.update(own)
    case .failure(let error): self.problem = ErrorText.missingStatusText(for: error)
    }
  }

  private mutating func update(_ own: Blocktree_V1_ClusterServiceGetStatusResponse) {
    self.role =
      switch own.role {
      case .leader: "leader"
      case .candidate: "candidate"
      case .follower: "follower"
      case .unspecified, .UNRECOGNIZED: "unknown"
      }
    self.term = own.term
    self.commitIndex = own.commitIndex
    self.appliedIndex = own.appliedIndex
    self.lastLogIndex = own.lastLogIndex
    // The process's own value is more accurate than the leader's.
    self.isWritable = own.isWritable
    self.usedBytes = own.disk.usedBytes
    self.allocatedBytes = own.disk.allocatedBytes
    self.freeBytes = own.disk.freeBytes
    self.logBytes = own.disk.logBytes
    if own.hasScrub {
      self.scrub = ClusterReport.Scrub(own.scrub)
      if own.scrub.last.found > 0 { self.remarks.append(ScrubText.summary(own.scrub.last)) }
      self.remarks += own.scrub.damages.map { "damaged: \(ScrubText.line($0))" }
      if own.scrub.omittedDamages > 0 { self.remarks.append("damaged: \(own.scrub.omittedDamages) more") }
    }
    if !own.storesSetAside.isEmpty {
      self.storesSetAside = own.storesSetAside
      self.remarks += own.storesSetAside.map { (store: String) -> String in
        own.divergedStores.contains(store)
          ? "the store \(store) has changes that the cluster has lost; see 'btrpc doctor'"
          : "an old store is kept as \(store); remove it when you do not need it"
      }
    }
    if !own.storeFailure.isEmpty {
      self.problem = "its store has failed: \(own.storeFailure)"
    } else if !own.isWritable {
      self.problem = "it cannot write at present; its disk may be full or hang"
    }
  }

  /// The path, or the id if the path is unknown.
  var name: String { self.process.isEmpty ? self.id : self.process }

  fileprivate var memberRow: [String] {
    // Show how the process differs from an ordinary voter. Every learner is a follower, so leave out `follower`.
    let vote = self.vote == "voter" ? nil : self.vote
    let snapshot = self.replication == "snapshot" ? "snapshot" : nil
    let role = [self.role == "follower" && vote == "learner" ? nil : self.role ?? "?", vote, snapshot].compactMap { $0 }
    func size(_ bytes: UInt64?) -> String { bytes.map(Format.size) ?? "" }
    return [
      Terminal.escaped(self.name), role.joined(separator: ", "), self.term.map { "\($0)" } ?? "",
      self.appliedIndex.map { "\($0)" } ?? "", self.lag.map { "\($0)" } ?? "",
      self.silenceMilliseconds.map { Format.duration(.milliseconds(Int64(clamping: $0))) } ?? "",
      size(self.usedBytes), size(self.logBytes), size(self.freeBytes), self.scrub?.state ?? "",
    ]
  }
}
