// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
internal import Signals

/// `btrpc lock`
struct LockCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "lock",
    abstract: "Lock a file while a command runs.",
    discussion: """
      EXAMPLES:
        btrpc lock /backup/lock -- ./backup.sh
        btrpc lock --wait 0 /jobs/nightly -- ./nightly.sh || echo "runs elsewhere"

      Use this to run a job on only one machine at a time, like flock. The file is created if it does not exist. The \
      exit status is that of your command, or 1 without the lock.

      See docs/coordination.md#locks.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Share the lock with other clients that use --shared. The file must exist.")
  var shared = false

  @Option(
    help: ArgumentHelp(
      "How long to wait for the lock, such as 30s or 2m; without limit by default.", valueName: "seconds"))
  var wait: DurationArgument?

  @Argument(help: "The file.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(parsing: .postTerminator, help: "The command and its arguments.")
  var command: [String] = []

  func validate() throws {
    guard !self.command.isEmpty else { throw ValidationError("Name a command, after \"--\".") }
    guard (0...86_400).contains(self.wait?.seconds ?? 0) else { throw ValidationError("Wait for up to 86400 seconds.") }
  }

  /// The command to run, in the keeper process.
  @TaskLocal private static var commandToRun: SupervisedCommand?

  func run() async throws {
    guard let keeper = LockKeeper() else {
      FailureOutput.leaveToChild()
      return try await LockKeeper.run()
    }
    let (command, signals) = (SupervisedCommand(in: keeper.commandGroup), keeper.signals())
    try await race {
      try await Self.$commandToRun.withValue(command) { try await self.connectAndRun() }
    } against: {
      for await signal in signals where !command.forward(signal) { throw ExitCode(128 + signal.number) }
    }
  }

  func run(_ client: Client) async throws {
    guard let command = Self.commandToRun else { return }
    let (words, kind) = (self.command, self.shared ? FileLockKind.shared : .exclusive)
    let patience = self.wait.map { Duration.milliseconds(Int64($0.seconds * 1_000)) }
    let status = try await withErrorPath(self.path.text) {
      try await client.withLockedFile(
        self.path.text, kind, creating: self.shared ? nil : 0o644, patience: patience
      ) { token in
        FailureOutput.noteMayBeDone()
        return try await command.run(words, environment: ["BLOCKTREE_LOCK_TOKEN": "\(token)"])
      }
    }
    if status != 0 { throw ExitCode(status) }
  }
}
