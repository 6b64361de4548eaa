// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Trust

/// `btrpc setup`: joins a domain with the code of an invitation.
struct JoinDomainCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "setup",
    abstract: "Join a domain as a user, with an invitation code.",
    discussion: """
      EXAMPLES:
        btrpc setup
        btrpc setup --code K7QM-4XRP-9WTN-2HVCT@10.0.0.2

      The command creates your profile. See docs/users.md#invite-a-user.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: "The code from 'btrpc user invite', or - for standard input (default: ask).")
  var code: String?

  func validate() throws { if let code, code != "-" { _ = try Self.ticket(code) } }

  private static func ticket(_ text: String) throws -> InvitationTicket {
    do { return try InvitationTicket(parsing: text) } catch { throw ValidationError("\(error).") }
  }

  private struct Joined: Encodable {
    var path: String
    var domain: String
    var profile: String
  }

  func run() async throws {
    let directory = self.options.profileDirectory
    try self.requireNotJoined(directory)
    let ticket = try self.readTicket()
    let package = try await Profile.join(with: ticket, in: directory)
    if self.options.json {
      return try JSONOutput.print(
        Joined(path: package.path, domain: package.root.domain.description, profile: directory))
    }
    try CommandOutput.printLine("joined as \(package.path), with the profile \(directory)")
    try CommandOutput.flush()
    let btrpc = self.options.profile.map { "btrpc --profile \(ShellWord.quoted($0))" } ?? "btrpc"
    CommandOutput.printError(
      Terminal.escaped("btrpc: to list the files of the domain: \(btrpc) ls -l / (or in the browser: \(btrpc) web)"))
  }

  /// Refuses to overwrite a profile that has joined already.
  private func requireNotJoined(_ directory: String) throws {
    do { try Profile.requireNoProfile(directory) } catch {
      guard let profile = try? Profile(contentsOf: directory), let path = profile.path else { throw error }
      throw CommandFailure(
        "\(directory) exists already: you have joined as \(path); to join as another user, name another directory with "
          + "--profile")
    }
  }

  private func readTicket() throws -> InvitationTicket {
    // Read the code from standard input on request: other users of the machine can see arguments.
    if let code { return try Self.ticket(code == "-" ? BoundedInput.readLine(STDIN_FILENO) ?? "" : code) }
    guard isatty(STDIN_FILENO) == 1 else {
      throw ValidationError("Use --code, as there is no terminal to ask for the code.")
    }
    while true {
      Terminal.writeError("The code that 'btrpc user invite' shows: ")
      guard let line = try BoundedInput.readLine(STDIN_FILENO) else { throw ExitCode.failure }
      do { return try InvitationTicket(parsing: line) } catch {
        CommandOutput.printError(Terminal.escaped("\(error)."))
      }
    }
  }
}
