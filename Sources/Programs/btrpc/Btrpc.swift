// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Signals

/// The command line of a Blocktree domain.
@main
struct Btrpc: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "btrpc",
    abstract: "Work with the files, processes and users of a Blocktree domain.",
    discussion: """
      A path is /a/b in the profile's domain, or bt://DOMAIN/a/b. Where a local file is expected, - stands for standard \
      input or output. The profile is the directory named by --profile, by $BLOCKTREE_PROFILE, or ~/.config/blocktree.

      Exit status: 0 done, 1 failed, 64 wrong usage. With --json, each failure is an object on standard error, with \
      code, reason, message, metadata and mayBeDone.

      EXAMPLES:
        btrpc ls -l /
        btrpc put -r photos /home/ann
        btrpc get /home/ann/photos/1.jpg .
        btrpc mount /home/ann ~/domain
        btrpc web
        tar c . | btrpc put - /backup/today.tar
        btrpc --json stat /home | jq .size
        btrpc find nearest --scope /home/ann --service filesystem
        btrpc grant /home/ann/photos /people/bob --key
        btrpc rpc blocktree.v1.FilesystemService/Stat '{"path": "/"}'
      """,
    version: "btrpc \(Release.name)",
    groupedSubcommands: [
      CommandGroup(
        name: "Files",
        subcommands: [
          Ls.self, Stat.self, Cat.self, Get.self, Put.self, Mkdir.self, Rm.self, TrashCommand.self, Versions.self,
          Cp.self, Mv.self, Ln.self, Chmod.self, Chown.self, Df.self, QuotaCommand.self, TreeCommand.self,
          FindBrokenNames.self,
          LockCommand.self, WatchCommand.self, MountCommand.self, UmountCommand.self,
          WebCommand.self,
        ]),
      CommandGroup(
        name: "Keys and permissions",
        subcommands: [ShareCommand.self, AccessCommand.self, Grant.self, Revoke.self, Rekey.self]),
      CommandGroup(
        name: "Domain",
        subcommands: [
          JoinDomainCommand.self, DoctorCommand.self, BackupCommand.self, ProcessCommand.self, ClusterCommand.self,
          UserCommand.self, LoginCommand.self, ProfileCommand.self, TasksCommand.self,
        ]),
      CommandGroup(name: "Messages", subcommands: [MessageCommand.self, ExposeCommand.self, ConnectCommand.self]),
      CommandGroup(
        name: "Inside",
        subcommands: [
          ProcessStatusCommand.self, FindProcessesCommand.self, ServicesCommand.self, RoutesCommand.self,
          ConnectionsCommand.self,
          ForwardCommand.self,
          SectorCommand.self, Rpc.self,
        ]),
    ])

  // Also declared here, so that the options may precede the name of the subcommand.
  @OptionGroup var options: GlobalOptions

  /// The arguments, with bytes that are not valid text encoded by ``LocalNameEncoding``. Swift's own list replaces such
  /// bytes, so that files with such names could not be found.
  private static var arguments: [String] {
    UnsafeBufferPointer(start: CommandLine.unsafeArgv, count: Int(CommandLine.argc)).dropFirst().compactMap {
      argument in
      argument.map { LocalNameEncoding.stored(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
    }
  }

  private static func isUnknownCommand(_ word: String) -> Bool {
    let commands = self.configuration.groupedSubcommands.flatMap(\.subcommands)
    return !word.hasPrefix("-") && word != "help"
      && !commands.contains { command in
        command._commandName == word || command.configuration.aliases.contains(word)
      }
  }

  static func main() async {
    // Ignore these signals: the failed write reports a closed pipe or an exceeded file size limit.
    signal(SIGPIPE, SIG_IGN)
    signal(SIGXFSZ, SIG_IGN)
    // Commands that this program runs get these descriptors, and no others.
    _ = ChildDescriptors.inherited
    if FstabMount.isInvokedByMount { Glibc.exit(await FstabMount.run(self.arguments)) }
    do {
      var command = try await self.asyncParseAsRoot(self.arguments)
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
      // The parser handles usage errors, help and requested exit statuses.
      let code = self.exitCode(for: error)
      if FailureOutput.isJSON, code == .validationFailure, !(error is ExitCode) {
        FailureOutput.printUsageError(self.message(for: error))
        Glibc.exit(code.rawValue)
      }
      if FailureOutput.isJSON, code != .success, error is ExitCode {
        FailureOutput.printUnlessPrinted(status: code.rawValue)
      }
      if code == .validationFailure, let word = self.arguments.first, self.isUnknownCommand(word) {
        CommandOutput.printError(Terminal.escaped("btrpc: '\(word)' is not a command"))
        CommandOutput.printError("Usage: btrpc <command>; 'btrpc help' lists all commands")
        Glibc.exit(code.rawValue)
      }
      if code != .failure || error is ExitCode { self.exit(withError: error) }
      FailureOutput.print(error)
      Glibc.exit(1)
    }
  }
}
