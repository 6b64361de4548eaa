// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import CLinux
internal import CommandParsing
private import Glibc
internal import Signals

/// The command line of a Blocktree domain.
@main
struct Btrpc: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "btrpc",
    abstract: "Work with the files, users and nodes of a Blocktree domain.",
    discussion: """
      EXAMPLES:
        btrpc ls -l /
        btrpc mount /home/ann ~/domain
        btrpc rpc Stat '{"path": "/home/ann"}'

      A domain is one tree that holds files, users and nodes. btrpc connects with a profile: a directory with your \
      keys and the addresses of some nodes. 'btnode setup' and 'btrpc setup' create one.

      In place of a local file, - stands for standard input or output. The exit status is 1 for a failure, and 64 for \
      wrong usage.

      Run 'btrpc help COMMAND' for examples. The Debian package has the manual in /usr/share/doc/blocktree/docs.

      See docs/README.md.
      """,
    version: "btrpc \(Release.name)",
    groupedSubcommands: [
      CommandGroup(
        name: "Files",
        subcommands: [
          Ls.self, Stat.self, Cat.self, Get.self, Put.self, Mkdir.self, Rm.self, TrashCommand.self, Versions.self,
          Cp.self, Mv.self, Ln.self, Chmod.self, Chown.self, Df.self, QuotaCommand.self, TreeCommand.self,
          SearchCommand.self, Du.self, Diff.self, FindBrokenNames.self,
          LockCommand.self, WatchCommand.self, MountCommand.self, UmountCommand.self,
          WebCommand.self,
        ]),
      CommandGroup(name: "API", subcommands: [Rpc.self, ConnectCommand.self, ExposeCommand.self, MessageCommand.self]),
      CommandGroup(
        name: "Keys and permissions",
        subcommands: [ShareCommand.self, AccessCommand.self, Grant.self, Revoke.self, Rekey.self]),
      CommandGroup(
        name: "Domain",
        subcommands: [
          JoinDomainCommand.self, DoctorCommand.self, BackupCommand.self, ProcessCommand.self, ClusterCommand.self,
          UserCommand.self, LoginCommand.self, ProfileCommand.self, TasksCommand.self,
        ]),
      CommandGroup(
        name: "Inside",
        subcommands: [
          ProcessStatusCommand.self, FindProcessesCommand.self, ServicesCommand.self, RoutesCommand.self,
          ConnectionsCommand.self,
          ForwardCommand.self,
          SectorCommand.self,
        ]),
    ])

  // Also declared here, so that the options may precede the name of the subcommand.
  @OptionGroup var options: GlobalOptions

  /// The arguments, with bytes that are not valid text encoded by ``LocalNameEncoding``. Swift's own list replaces such
  /// bytes, so that files with such names could not be found.
  private static var arguments: [String] {
    ProgramArguments.bytes.dropFirst().map { LocalNameEncoding.stored($0) }
  }

  private static func isUnknownCommand(_ word: String) -> Bool {
    let commands = self.configuration.groupedSubcommands.flatMap(\.subcommands)
    return !word.hasPrefix("-") && word != "help" && !commands.contains { $0._commandName == word }
  }

  private static func printUsageError(_ error: any Error) {
    if let word = self.arguments.first, self.isUnknownCommand(word) {
      CommandOutput.printError(Terminal.escaped("btrpc: '\(word)' is not a command"))
      CommandOutput.printError("Usage: btrpc <command>; 'btrpc help' lists all commands")
    } else {
      CommandOutput.printError(self.fullMessage(for: error))
    }
    if let line = CommandSuggestion.line(for: self.arguments, of: self, valueOptions: GlobalOptions.valueOptions) {
      CommandOutput.printError(line)
    }
  }

  /// Prints help or the version. The parser would ignore a failed write.
  private static func exit(printing text: String) -> Never {
    do {
      try CommandOutput.write(text + "\n")
      try CommandOutput.flush()
    } catch is PipeClosed {
    } catch {
      FailureOutput.print(error)
      Glibc.exit(1)
    }
    Glibc.exit(0)
  }

  static func main() async {
    Signals.enableTermination()
    // Ignore these signals: the failed write reports a closed pipe or an exceeded file size limit.
    signal(SIGPIPE, SIG_IGN)
    signal(SIGXFSZ, SIG_IGN)
    // Commands that this program runs get these descriptors, and no others.
    _ = ChildDescriptors.inherited
    SharedThreads.limit()
    // Otherwise malloc returns a transfer's buffers to the kernel, and each chunk faults its pages in again. A higher
    // value gains nothing, and each thread's arena can keep this much.
    blocktree_keep_freed_memory(4 << 20)
    if FstabMount.isInvokedByMount { Glibc.exit(await FstabMount.run(self.arguments)) }
    do {
      var command = try await self.asyncParseAsRoot(
        CommandSuggestion.withoutFutileHelp(self.arguments, of: self, valueOptions: GlobalOptions.valueOptions))
      if var command = command as? any AsyncParsableCommand {
        try await command.run()
      } else {
        try command.run()
      }
      try CommandOutput.flush()
    } catch is PipeClosed {
      Glibc.exit(1)
    } catch {
      CommandOutput.flushQuietly()
      // The parser handles usage errors and requested exit statuses.
      let code = self.exitCode(for: error)
      if code == .success, !(error is ExitCode) { self.exit(printing: self.fullMessage(for: error)) }
      if FailureOutput.isJSON, code == .validationFailure, !(error is ExitCode) {
        FailureOutput.printUsageError(self.message(for: error))
        Glibc.exit(code.rawValue)
      }
      if FailureOutput.isJSON, code != .success, error is ExitCode {
        FailureOutput.printUnlessPrinted(status: code.rawValue)
      }
      if code == .validationFailure, !(error is ExitCode) {
        self.printUsageError(error)
        Glibc.exit(code.rawValue)
      }
      if code != .failure || error is ExitCode { self.exit(withError: error) }
      FailureOutput.print(error)
      Glibc.exit(1)
    }
  }
}
