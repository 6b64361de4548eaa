// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Node

/// The command line of the daemon, and of the tools that create one.
@main
struct BTNode: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "btnode",
    abstract: "Runs a process of a Blocktree domain.",
    discussion: """
      To set up a machine, run 'btnode setup': it makes a new domain, or joins one with a code. Then 'btnode run' \
      serves it.

      To do this step by step, make a domain and its first process with 'btnode init'. To add a process to an existing \
      domain, run 'btnode request' on its machine, have the credential issued with 'btrpc process add', and install it \
      with 'btnode join'.
      """,
    version: "btnode \(Release.name)",
    subcommands: [
      Setup.self, Init.self, Request.self, Join.self, Run.self, Renew.self, Restore.self, Reattach.self,
      DiscardStore.self, Demo.self,
    ])

  /// Like ArgumentParser's own function, but prints a failure as one line with the exit status 1. The status for wrong
  /// usage is 64, even if the error is found only when the command runs.
  static func main() async {
    // The reader of our output may exit early. That must not end this program by a signal.
    signal(SIGPIPE, SIG_IGN)
    do {
      var command = try Self.parseAsRoot()
      if var asynchronous = command as? any AsyncParsableCommand {
        try await asynchronous.run()
      } else {
        try command.run()
      }
    } catch let error where error is NodeError || error is InvitationError {
      // Some of the text may come from an untrusted server.
      let shown = "\(error)".unicodeScalars.filter {
        $0 == "\n" || ![.control, .format].contains($0.properties.generalCategory)
      }
      Output.error("btnode: \(String(String.UnicodeScalarView(shown)))")
      Glibc.exit(1)
    } catch {
      Self.exit(withError: error)
    }
  }
}
