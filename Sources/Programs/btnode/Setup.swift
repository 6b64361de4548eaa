// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Node
internal import Transport
internal import Trust

struct Setup: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "setup",
    abstract: "Set up a node on this machine, in a new domain or an existing one.",
    discussion: """
      EXAMPLES:
        sudo btnode setup
        sudo btnode setup --new --root-key-to /media/stick/root-key.pem
        btnode setup --code K7QM-4XRP-9WTN-2HVCT@10.0.0.2 --dir node2

      For a new domain, the command shows a recovery code. Write it down: you need it to restore a backup, and anyone \
      who has it controls the domain. See docs/install.md.
      """)

  @Option(
    help: "The code from 'btrpc node invite', or - for standard input (default: ask).")
  var code: String?

  @Flag(help: "Create a new domain.")
  var new = false

  @Option(
    name: [.customLong("dir"), .short],
    help: ArgumentHelp(
      "The node's directory (default: the name of the node, in /var/lib/blocktree or ~/.local/share/blocktree)."
    ),
    completion: .directory)
  var directory: String?

  @Option(
    help: ArgumentHelp(
      "Where the node listens; port 0 chooses a free port (default: all addresses, port 7777 or the next free one).",
      valueName: "host:port"), transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "The address that other machines connect to (default: detected, and follows the machine).", valueName: "host:port"
    ),
    transform: NetworkAddress.parseArgument)
  var advertise: NetworkAddress?

  @Option(help: "For a new domain: this node's name (default: node1).")
  var name: String?

  @Option(help: "For a new domain: the owner's name (default: owner).")
  var user: String?

  @OptionGroup var rootKey: RootKeyDestination

  @Flag(help: "Do not start the node.")
  var noStart = false

  func validate() throws {
    guard self.code == nil || !self.new else { throw ValidationError("Give either --code or --new.") }
    guard self.code == nil || (self.name == nil && self.user == nil) else {
      throw ValidationError("--name and --user are for a new domain; with a code, the invitation has the path.")
    }
    guard self.code == nil || self.rootKey.path == nil else {
      throw ValidationError("--root-key-to is for a new domain.")
    }
    if let code, code != "-" { _ = try Self.ticket(code) }
  }

  private static func ticket(_ text: String) throws -> InvitationTicket {
    do { return try InvitationTicket(parsing: text) } catch { throw ValidationError("\(error).") }
  }

  func run() async throws {
    let setup = NodeSetup(directory: self.directory, listen: self.listen, advertise: self.advertise)
    if let ticket = try self.readTicket(setup) {
      try await self.join(ticket, setup)
    } else {
      try await self.createDomain(setup)
    }
  }

  // MARK: The question

  /// The code that was typed at the prompt or given as an option; nil for a new domain.
  private func readTicket(_ setup: NodeSetup) throws -> InvitationTicket? {
    if self.new || self.rootKey.path != nil { return nil }
    // Do not stop here: a code may be for a further node, or renew the credential of this one.
    for node in setup.existingNodes { Output.note("\(node)") }
    // On standard input, other users of the machine cannot see the code.
    if let code { return try Self.ticket(code == "-" ? BoundedInput.readLine(STDIN_FILENO) ?? "" : code) }
    guard isatty(STDIN_FILENO) == 1 else {
      throw ValidationError("Use --code or --new, as there is no terminal to ask for the code.")
    }
    if self.directory == nil, SystemdUnit.isInstalled, !SystemdUnit.isAvailable {
      Output.line(
        "Without root, you must start the node yourself. With 'sudo btnode setup', it starts with the machine.\n")
    }
    while true {
      Output.text("The code of an invitation, or Enter for a new domain: ")
      guard let line = try BoundedInput.readLine(STDIN_FILENO) else { throw ExitCode.failure }
      if line.allSatisfy(\.isWhitespace) { return nil }
      do { return try InvitationTicket(parsing: line) } catch { Output.line("\(error).") }
    }
  }

  // MARK: A new domain

  private func createDomain(_ setup: NodeSetup) async throws {
    let (name, user) = (self.name ?? "node1", self.user ?? "owner")
    let options = ["name": "--name", "user": "--user", "dir": "--dir"]
    let (outcome, made) = try await withUsageErrors(options) {
      try await setup.createDomain(name, user: user, dns: nil, rootKey: self.rootKey.delivery)
    }
    let directory = outcome.directory
    // Move the profile before systemd gives the directory to another user.
    let installer: OwnerProfileInstaller = OwnerProfileInstaller(directory: directory)
    let profile = await installer.install(at: installer.chooseDestination())
    Output.line(
      """
      domain   \(made.domain)
      node     \(made.process), at \(made.address), in \(directory.path)
      user     \(made.user), with the profile \(profile.path)
      \(profile.advice.map { "\n\($0)\n" } ?? "")
      \(self.rootKey.handOver(besides: directory))

      """)
    try await self.startOrPrintCommand(directory)
    let words =
      ["btnode", "init", "--dir", directory.path]
      + outcome.addressOptions + (self.rootKey.path.map { ["--root-key-to", $0] } ?? [])
    let names = (self.name.map { ["--name", $0] } ?? []) + (self.user.map { ["--user", $0] } ?? [])
    let days: Int = DomainCreation.defaultTrashDays
    Output.line(
      """
      Add a machine:       btrpc node invite /node2
      Add a user:          btrpc user invite /ann
      Use a browser:       btrpc web    (for phones, see 'btrpc help login')
      Restore a file:      btrpc versions PATH    (kept for \(days) days; see 'btrpc help trash')
      Share a folder:      btrpc share add FOLDER /ann    (for outsiders, see 'btrpc help share link')
      By hand, this was:   \(Self.command(words + names))
      """)
  }

  // MARK: Joining

  private func join(_ ticket: InvitationTicket, _ setup: NodeSetup) async throws {
    let (outcome, package) = try await withUsageErrors(["dir": "--dir"]) { try await setup.join(ticket) }
    let directory = outcome.directory
    Output.line("joined as \(package.path), at \(outcome.address), in \(directory.path)\n")
    try await self.startOrPrintCommand(directory)
    let services = package.credential.claims.services.map(\.name).joined(separator: ",")
    let request = ["btnode", "request", "--dir", directory.path] + outcome.addressOptions
    Output.line(
      """
      By hand, this was:   \(Self.command(request)) > new.request
       where you invited:  \(Self.command(["btrpc", "node", "add", package.path, "--services", services])) \
      --request new.request > new.join
       and here again:     \(Self.command(["btnode", "join", "--dir", directory.path])) --credential new.join
      Use it here, too:    btrpc setup    (get the code with 'btrpc user invite /NAME', where you invited)
      """)
  }

  // MARK: The process

  private func startOrPrintCommand(_ directory: NodeDirectory) async throws {
    guard SystemdUnit.isAvailable, let unit = SystemdUnit(of: directory.path) else {
      return Output.line("Start the node:      \(Self.command(["btnode", "run", "--dir", directory.path]))")
    }
    if self.noStart {
      return Output.line("Start the node:      \(Self.command(OwnerProfileInstaller.startCommand(unit)))")
    }
    try await unit.start()
    Output.line("The node runs:       systemctl status \(unit)")
  }

  private static func command(_ words: [String]) -> String { words.map(ShellWord.quoted).joined(separator: " ") }
}

extension NodeSetup.Outcome {
  /// The options that set the same addresses in `btnode init` and `btnode request`. Setup prints these commands as the
  /// manual alternative.
  fileprivate var addressOptions: [String] {
    let listen = ["--listen", "\(self.listen)"]
    return "\(self.listen)" == "\(self.address)" ? listen : listen + ["--advertise", "\(self.address)"]
  }
}
