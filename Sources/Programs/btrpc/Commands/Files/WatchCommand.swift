// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
internal import Signals

/// `btrpc watch`
struct WatchCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "watch",
    abstract: "Print changes to files as they happen, or run a command for each.",
    discussion: """
      EXAMPLES:
        btrpc watch /inbox
        btrpc watch /inbox -- sh -c 'echo "$BLOCKTREE_CHANGE $BLOCKTREE_PATH"'
        btrpc watch /inbox --once -- ./import.sh

      The first line says that the watch has begun. Each further line has a path, and one of these kinds:

        created, changed, removed, renamed, attributes
        names       list this directory again
        lost        read everything again
        unwatched   another cluster serves this directory; watch it separately

      See docs/coordination.md#watches.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Watch everything below the directory, up to 200,000 names.")
  var recursive = false

  @Flag(name: .customLong("missing-ok"), help: "Wait while the path does not exist, instead of failing or ending.")
  var acceptsAbsence: Bool = false

  @Flag(help: "Run the command on only one of several machines that watch the path.")
  var once = false

  @Option(
    help: ArgumentHelp(
      "The file that these machines share, outside of the watched directory. It is created if it does not exist.",
      valueName: "path"), completion: RemotePath.completion, transform: RemotePath.parse)
  var state: RemotePath?

  @Option(
    help: ArgumentHelp(
      "Run the command for a new or changed file when it has not changed for this time; 0 for each change at once.",
      valueName: "seconds"))
  var settle = DurationArgument(seconds: 2)

  @Option(
    help: ArgumentHelp(
      "Continue after this position, which --json has printed for an earlier watch.", valueName: "position")
  )
  var after: String?

  @Argument(help: "The directory or file.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(parsing: .postTerminator, help: "A command to run for each change, and its arguments.")
  var command: [String] = []

  func validate() throws {
    if let after, WatchPosition(after) == nil {
      throw ValidationError("--after takes a position that --json has printed.")
    }
    guard (0...86_400).contains(self.settle.seconds) else {
      throw ValidationError("--settle takes 0 to 86400 seconds.")
    }
    guard self.once else {
      if self.state != nil { throw ValidationError("--state is only for --once.") }
      return
    }
    guard !self.command.isEmpty else { throw ValidationError("With --once, name a command, after \"--\".") }
    guard self.after == nil else { throw ValidationError("With --once, the position is stored in the domain.") }
    guard
      let state = self.state ?? WatchState.defaultFilePath(nextTo: self.path, self.command, recursive: self.recursive)
    else {
      throw ValidationError(
        "The root directory has no directory above it for the shared file. Watch a directory in it.")
    }
    // Otherwise, each write to this file would run the command again.
    guard !self.path.isSameOrAncestor(of: state) else {
      throw ValidationError("The file of --state must be outside of the watched directory.")
    }
  }

  /// Runs the command. Set only in the keeper process.
  @TaskLocal private static var commandRunner: ChangeCommandRunner?

  func run() async throws {
    if self.command.isEmpty { return try await self.connectAndRun() }
    guard let keeper = LockKeeper() else { return try await LockKeeper.run() }
    let (runner, signals) = (ChangeCommandRunner(self.command, in: keeper.commandGroup), keeper.signals())
    try await race {
      try await Self.$commandRunner.withValue(runner) { try await self.connectAndRun() }
    } against: {
      for await signal in signals where !runner.forward(signal) { throw ExitCode(128 + signal.number) }
    }
  }

  func run(_ client: Client) async throws {
    try await withErrorPath(self.path.text) {
      guard let runner = Self.commandRunner else { return try await self.printChanges(client) }
      var state: RemotePath? = self.state
      if self.once, state == nil {
        state = try await WatchState.filePath(
          for: self.path, self.command, recursive: self.recursive, acceptsAbsence: self.acceptsAbsence, client)
      }
      guard let path = state else {
        let position = self.after.flatMap { WatchPosition($0) }
        return try await runner.run(.init(quietTime: .seconds(self.settle.seconds)), client) { handle in
          try await self.watch(client, after: position, handle)
        }
      }
      try await self.runOnce(runner, WatchState(client: client, path: path.text))
    }
  }

  private func watch(
    _ client: Client, after position: WatchPosition?, _ handle: @escaping ChangeCommandRunner.ReportHandler
  ) async throws {
    try await client.watch(
      self.path.text, recursive: self.recursive, acceptsAbsence: self.acceptsAbsence, after: position, handle)
  }

  // MARK: Printing

  /// A change, as printed with `--json`.
  private struct ChangeJSON: Encodable {
    var kind: String
    var path: String
    var formerPath: String?
    var id: String?
    var type: String?
    var version: UInt64?
    /// The position for `--after`. Only in the last line of a report, because a watch must not continue before that.
    var position: String?
  }

  private func printChanges(_ client: Client) async throws {
    let (isJSON, path) = (self.options.json, self.path.text)
    let hasBegun = LatchingFlag()
    try await self.watch(client, after: self.after.flatMap { WatchPosition($0) }) { report in
      var lines = report.events.map { event in
        ChangeJSON(
          kind: event.kind.rawValue, path: event.path, formerPath: event.formerPath, id: event.id.description,
          type: event.type.description, version: event.version)
      }
      if !hasBegun.isSet {
        hasBegun.set()
        lines.insert(ChangeJSON(kind: "watching", path: path), at: 0)
      }
      guard !lines.isEmpty else { return }
      lines[lines.count - 1].position = report.position.description
      for line in lines {
        if isJSON {
          try CommandOutput.write(try JSONOutput.text(line, pretty: false) + "\n")
        } else {
          let kind = line.kind.padding(toCount: 11)
          try CommandOutput.printLine(kind + (line.formerPath.map { "\($0) -> " } ?? "") + line.path)
        }
      }
      // Readers wait for each change.
      try CommandOutput.flush()
    }
  }

  // MARK: Running the command on one machine

  /// Watches and runs the command while this machine has the lock on the shared file.
  private func runOnce(_ runner: ChangeCommandRunner, _ state: WatchState) async throws {
    let path: String = self.path.text
    let changes = ChangeCommandRunner.SharedChanges(quietTime: .seconds(self.settle.seconds))
    // Like any watch, fail if no process can be reached at the start.
    do { _ = try await state.client.stat(state.path) } catch let error as BlocktreeError where !error.isOutage {}
    while true {
      do {
        return try await withErrorPath(state.path) {
          try await state.client.withLockedFile(state.path, .exclusive, creating: 0o644) { _ in
            let stored = try await state.begin()
            // Keep the changes that still wait: a process that has restarted cannot report them again.
            if !stored.isOwn { changes.removeAll() }
            let position = changes.resume() ?? stored.position
            try await withErrorPath(path) {
              try await runner.run(changes, state.client) { handle in
                try await self.watch(state.client, after: position, handle)
              } note: { position, hasRun in
                try await state.storePosition(position, hasRun: hasRun)
              }
            }
          }
        }
      } catch let error as PathFailure {
        let reason = (error.error as? BlocktreeError)?.reason
        if reason == .permissionDenied, self.state == nil, error.path == state.path {
          throw CommandFailure("\(path): you may not write the shared file \(state.path); choose another with --state")
        }
        // The lock is lost. Wait for it again.
        guard reason == .fenced || (error.error as? BlocktreeError)?.isOutage == true else { throw error }
        try await Task.sleep(for: .seconds(1))
      }
    }
  }
}

extension String {
  /// Adds spaces at the end.
  fileprivate func padding(toCount count: Int) -> String {
    self + String(repeating: " ", count: max(1, count - self.count))
  }
}
