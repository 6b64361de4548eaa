// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
private import Glibc
internal import Node
internal import Signals

/// The command line of the daemon, and of the tools that create one.
@main
struct BTNode: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "btnode",
    abstract: "Set up and run a node of a Blocktree domain.",
    discussion: """
      EXAMPLES:
        sudo btnode setup
        btnode run --dir home

      A node stores and serves files, and btrpc works with them. See docs/install.md. The Debian package has the \
      manual in /usr/share/doc/blocktree/docs.
      """,
    version: "btnode \(Release.name)",
    subcommands: [
      Setup.self, Init.self, Request.self, Join.self, Run.self, Health.self, Renew.self, Restore.self, Rejoin.self,
      Reattach.self, DiscardStore.self, Demo.self,
    ])

  /// Like ArgumentParser's own function, but prints a failure as one line with the exit status 1. The status for wrong
  /// usage is 64, even if the error is found only when the command runs.
  static func main() async {
    Signals.enableTermination()
    // The reader of our output may exit early. That must not end this program by a signal.
    signal(SIGPIPE, SIG_IGN)
    OpenFileLimit.raise()
    SharedThreads.limit()
    do {
      var command = try Self.parseAsRoot(
        CommandSuggestion.withoutFutileHelp(Array(ProgramArguments.texts.dropFirst()), of: Self.self))
      if var asynchronous = command as? any AsyncParsableCommand {
        try await asynchronous.run()
      } else {
        try command.run()
      }
      // A node that has served well must not look crashed to its supervisor.
      if !(command is Run) { Self.failIfOutputIsLost() }
    } catch let error where Self.exitCode(for: error) == .success && !(error is ExitCode) {
      // Help or the version. The parser would ignore a failed write.
      Output.line(Self.fullMessage(for: error))
      Self.failIfOutputIsLost()
    } catch let error where error is NodeError || error is InvitationError {
      Output.note("\(error)")
      Glibc.exit(1)
    } catch {
      guard Self.exitCode(for: error) == .validationFailure,
        let suggestion = CommandSuggestion.line(for: Array(ProgramArguments.texts.dropFirst()), of: Self.self)
      else { Self.exit(withError: error) }
      Output.error("\(Self.fullMessage(for: error))\n\(suggestion)")
      Glibc.exit(ExitCode.validationFailure.rawValue)
    }
  }

  private static func failIfOutputIsLost() {
    guard let failure = Output.failure else { return }
    Output.error("btnode: the command has finished, but its output is lost: \(failure)")
    Glibc.exit(1)
  }
}
