// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Signals

/// `btrpc lock`
struct LockCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "lock",
    abstract: "Lock a file while a command runs.",
    discussion: """
      Other clients that lock the file wait, whichever process of the domain they use. The file is created if it does \
      not exist. The command gets a number in BLOCKTREE_LOCK_TOKEN that is larger than that of every earlier lock, so \
      a service can refuse requests with a smaller number.

      The lock is released when the command and all programs that it has started have ended, except for daemons. SIGINT, \
      SIGTERM, SIGHUP and SIGQUIT are passed on to all of them. If the lock is about to be lost, because no process of \
      the domain could be reached for eight seconds, they get SIGTERM, and SIGKILL before another client gets the lock.

      The exit status is that of the command, 128 and more if a signal ended it, and 1 if there was no lock.

      Ctrl-Z stops the programs, and keeps the lock. If Ctrl-C ends the command, programs that it left in the \
      background get SIGTERM. A daemon is an orphaned program that has left the command's session, and closed the \
      files that it was started with.

      EXAMPLES:
        btrpc lock /backup/lock -- ./backup.sh
        btrpc lock --wait 0 /jobs/nightly -- ./nightly.sh || echo "it runs elsewhere"
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "Share the lock with other clients that use --shared. The file must exist.")
  var shared = false

  @Option(help: ArgumentHelp("How long to wait for the lock; without limit by default.", valueName: "seconds"))
  var wait: Double?

  @Argument(help: "The file.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath

  @Argument(parsing: .postTerminator, help: "The command and its arguments.")
  var command: [String] = []

  func validate() throws {
    guard !self.command.isEmpty else { throw ValidationError("Name a command, after \"--\".") }
    guard (0...86_400).contains(self.wait ?? 0) else { throw ValidationError("Wait for up to 86400 seconds.") }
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
    let patience = self.wait.map { Duration.milliseconds(Int64($0 * 1_000)) }
    let status = try await withErrorPath(self.path.text) {
      try await client.withLockedFile(
        self.path.text, kind, creating: self.shared ? nil : 0o644, patience: patience
      ) { token in
        try await command.run(words, environment: ["BLOCKTREE_LOCK_TOKEN": "\(token)"])
      }
    }
    if status != 0 { throw ExitCode(status) }
  }
}
