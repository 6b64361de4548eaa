// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
private import Glibc
internal import Signals
internal import Web

/// `btrpc web`
struct WebCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "web",
    abstract: "Use the domain in a browser, or in a file manager with WebDAV.",
    discussion: """
      EXAMPLES:
        btrpc web
        btrpc web /home/ann --read-only
        btrpc web --listen :8443

      By default, the page is served only on this machine, with your permissions. --listen serves other devices \
      instead, to users with a password from 'btrpc login add'.

      See docs/web.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: ArgumentHelp("Listen on this port; 0 chooses a free one.", valueName: "number"))
  var port: UInt16 = 0

  @Option(
    help: ArgumentHelp(
      "Keep the password for WebDAV in this file, which is created if it does not exist.", valueName: "file"),
    completion: .file())
  var passwordFile: String?

  @Flag(help: "Refuse all changes.")
  var readOnly = false

  @Flag(help: "Print the address without opening a browser.")
  var noBrowser = false

  @OptionGroup(title: "For several users") var listening: WebListenOptions

  @Argument(help: "The directory to open (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  private struct Report: Encodable {
    struct WebDAV: Encodable {
      var url: String
      var user: String
      var password: String
    }

    var url: String
    var webDAV: WebDAV
  }

  func validate() throws {
    guard self.listening.listen != nil else { return }
    guard self.port == 0, self.passwordFile == nil, self.path == nil, !self.options.anonymous else {
      throw ValidationError("--listen cannot be combined with --port, --password-file, --anonymous or a directory.")
    }
  }

  func run() async throws {
    var configuration = self.options.clientConfiguration
    // Retry while the page is open: a process may restart.
    configuration.connectionPatience = min(configuration.timeout ?? .seconds(10), .seconds(10))
    if let address = self.listening.address {
      return try await self.listening.serve(on: address, self.options, client: configuration, isReadOnly: self.readOnly)
    }
    let profile = try self.options.loadProfile()
    if let reminder = profile.reminder() { CommandOutput.printError(Terminal.escaped("btrpc: \(reminder)")) }
    let start = self.path.flatMap { WebPath(tree: $0.pathInDomain) } ?? .root
    let password = try self.passwordFile.map { try WebDAVPassword.loadOrCreate(in: $0) }
    let signals = Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP])
    try await withClient(profile, configuration: configuration) { client in
      // Test the connection first, so that the user learns at once if no process can be reached.
      try await withErrorPath(start.text) { _ = try await client.stat(start.text) }
      await Thumbnails.start(note: CommandOutput.printNote)
      let server = WebServer(
        client, profileDirectory: self.options.profileDirectory, port: Int(self.port), password: password,
        isReadOnly: self.readOnly, note: CommandOutput.printNote)
      try await race {
        do {
          try await server.run(from: start) { self.printAndOpenPage($0) }
        } catch let error as WebServer.ListenFailure {
          throw CommandFailure("cannot listen on port \(self.port): \(error.reason)")
        }
      } against: {
        for await _ in signals { return }
      }
    }
  }

  /// Prints the address of the page, and opens it.
  private func printAndOpenPage(_ addresses: WebServer.Addresses) {
    let opens = !self.noBrowser && !self.options.json && Browser.open(addresses.page)
    do {
      if self.options.json {
        try JSONOutput.print(
          Report(
            url: addresses.page,
            webDAV: .init(url: addresses.webDAV, user: addresses.user, password: addresses.password)))
      } else {
        var lines = ["Open this address, which works once:", "  \(addresses.page)"]
        if opens {
          lines[0] = "The page opens in your browser. If it does not, open this address, which works once:"
        } else if let tunnel = SSHTunnelAdvice(ProcessInfo.processInfo.environment) {
          lines += tunnel.advice(for: addresses.page)
        }
        lines += [
          "For file managers, by WebDAV:",
          "  \(addresses.webDAV)  user \(addresses.user)  password \(addresses.password)", "Press Ctrl-C to stop.",
        ]
        for line in lines { try CommandOutput.printLine(line) }
      }
      try CommandOutput.flush()
    } catch {
      // Ignore this error: standard output is closed, but the server works without it.
    }
  }
}

/// The user's default browser.
private enum Browser {
  /// False if there is no browser or no graphical session.
  static func open(_ address: String) -> Bool {
    guard getenv("DISPLAY") != nil || getenv("WAYLAND_DISPLAY") != nil else { return false }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    for file in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] {
      posix_spawn_file_actions_addopen(&actions, file, "/dev/null", O_RDWR, 0)
    }
    ChildDescriptors.closeAll(in: &actions)
    let arguments: [String] = ["xdg-open", address]
    let words = arguments.map { strdup($0) }
    defer { for word in words { free(word) } }
    var id: pid_t = 0
    return ChildSignalSettings.withSpawnAttributes(restoring: [SIGINT, SIGTERM, SIGHUP]) {
      posix_spawnp(&id, "xdg-open", &actions, $0, words + [nil], environ)
    } == 0
  }
}
