// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Support
internal import Trees
internal import Trust
internal import Web

/// `btrpc login add`
struct LoginAdd: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "add",
    abstract: "Give users a password for the web page and WebDAV.",
    discussion: """
      EXAMPLES:
        btrpc login add /ann /bob
        btrpc login add /ann --device phone
        sudo btrpc login add /ann --replace

      Run this on the web server's machine. The password is shown only once.

      See docs/web.md#logins.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var storeOptions: LoginStoreOptions

  @Option(help: ArgumentHelp("The login's name among the user's devices.", valueName: "name"))
  var device: String = "web"

  @Flag(help: "Add missing users and their private folders, without asking.")
  var create: Bool = false

  @Flag(
    help: """
      Replace an existing login. Its password, its sessions and its links stop working. With --create, also allow the \
      path of a removed user, whose files and permissions the new one inherits.
      """)
  var replace: Bool = false

  @Argument(
    help: ArgumentHelp("The users.", valueName: "users"), completion: RemotePath.completion,
    transform: RemotePath.parse)
  var people: [RemotePath]

  /// The checked steps for one person.
  private struct Plan {
    let person: String
    let credentialPath: String
    let isNew: Bool
    let setup: PersonSetup?
    let replaces: Bool
  }

  func validate() throws {
    guard Set(self.people.map { Array($0.pathInDomain.utf8) }).count == self.people.count else {
      throw ValidationError("Name each user only once.")
    }
  }

  func run() async throws {
    try await self.storeOptions.withClientAndStore(self.options) { client, store in
      let devices = Devices(client)
      var plans: [Plan] = []
      for person in self.people { plans.append(try await self.plan(for: person, client, store)) }
      try store.prepare()
      try store.requireDomain(client.domain)
      let present: [WebLogin] = try store.ids().compactMap { try? store.login($0) }
      for plan in plans where plan.isNew {
        try Self.requireDistinct(plan.person, from: present.map(\.person) + plans.map(\.person))
      }
      guard Set(present.map(\.credentialPath) + plans.map(\.credentialPath)).count <= LoginStore.countMax else {
        throw CommandFailure("a server can have at most \(LoginStore.countMax) logins; remove some first")
      }
      var report = LoginReport()
      do {
        for plan in plans { report.logins.append(try await self.add(plan, devices, store)) }
      } catch {
        // These passwords cannot be shown later.
        if !report.logins.isEmpty { try self.print(report, store) }
        throw error
      }
      try self.print(report, store)
      try CommandOutput.flush()
      for plan in plans { try store.setUnfinished(plan.credentialPath, false) }
    }
  }

  private func plan(for path: RemotePath, _ client: Client, _ store: LoginStore) async throws -> Plan {
    let devices: Devices = Devices(client)
    let isNew: Bool = try await PersonSetup.file(at: path.text, client) == nil
    if isNew {
      try await withErrorPath(path.text, isNew: true) {
        try await devices.checkLogin(named: self.device, ofNewPerson: path.text)
      }
    } else {
      _ = try await devices.claim(named: self.device, of: path.text, isLogin: true)
    }
    let person: String = try TreePath(parsing: path.pathInDomain).description
    let credentialPath: String = "\(person)@\(self.device)"
    let resumes: Bool = store.isUnfinished(credentialPath)
    var creates: Bool = self.create
    if !creates, isNew || resumes {
      let question: String = isNew ? "\(person) does not exist. Add this user" : "Finish adding \(person)"
      creates = try await self.confirm("\(question), with the private folder \(PrivateFolder(person: person).path)?")
    }
    guard creates || !isNew else {
      throw BlocktreeError(
        code: .notFound,
        message: "\(person) is not a user of the domain; use --create to add the user, with a private folder")
    }
    let replaces: Bool = self.replace || creates && resumes
    if !isNew { try await self.requireFreeName(of: path, replaces: replaces, devices) }
    return Plan(
      person: person, credentialPath: credentialPath, isNew: isNew,
      setup: creates ? try await PersonSetup(person, isNew: isNew, resumes: resumes, client) : nil, replaces: replaces)
  }

  /// Names to log in with ignore case, so a new path that differs only in case is a typing error.
  private static func requireDistinct(_ new: String, from users: [String]) throws {
    guard let similar = users.first(where: { $0 != new && $0.lowercased() == new.lowercased() }) else { return }
    throw CommandFailure("\(new): this differs from \(similar) only in case; use that path, or choose another name")
  }

  /// False without a terminal.
  private func confirm(_ question: String) async throws -> Bool {
    guard !self.options.json, TerminalPrompt.isAvailable else { return false }
    return try await TerminalPrompt.confirm(question)
  }

  private func requireFreeName(of person: RemotePath, replaces: Bool, _ devices: Devices) async throws {
    guard let present = try await devices.list(of: person.text).first(where: { $0.name == self.device }),
      !(present.isLogin && replaces)
    else { return }
    throw CommandFailure(
      "\(person) already has the \(present.isLogin ? "login" : "device") '\(self.device)'; choose another name with "
        + "--device\(present.isLogin ? ", or use --replace for a new password" : "")")
  }

  private func add(_ plan: Plan, _ devices: Devices, _ store: LoginStore) async throws -> LoginReport.Row {
    if let setup = plan.setup {
      try store.setUnfinished(plan.credentialPath, true)
      try await setup.run(allowsFormerPath: self.create && self.replace)
    }
    let person: String = plan.person
    let (id, (login, password)) = (Secret.make(), WebLogin.make(person: person, device: self.device))
    _ = try await withErrorPath(login.credentialPath) {
      try await devices.addLogin(
        named: self.device, of: person, profileAt: store.profileDirectory(id), replaces: plan.replaces)
    }
    _ = try store.removeLogins(of: person, device: self.device)
    try store.add(login, id: id)
    return LoginReport.Row(person: person, device: self.device, user: login.user, password: password)
  }

  private func print(_ report: LoginReport, _ store: LoginStore) throws {
    if self.options.json { return try JSONOutput.print(report) }
    let rows = report.logins.map { [$0.person, $0.user ?? "", $0.password ?? ""].map { Terminal.escaped($0) } }
    for line in Format.table([["USER", "NAME", "PASSWORD"]] + rows) { try CommandOutput.printLine(line) }
    try CommandOutput.printLine("Passwords are shown only now. \(self.nextStep(store))")
    if self.storeOptions.logins == nil, store.lastURL == nil, store.serverURL != nil {
      CommandOutput.printNote("the service btrpc-web has other logins; for it, run this with sudo and --replace")
    }
  }

  private func nextStep(_ store: LoginStore) -> String {
    if let url = store.lastURL { return "Log in at \(url)/" }
    if store.directory == LoginStore.serviceDirectory {
      return "Start the server: sudo systemctl enable --now btrpc-web"
    }
    let option = self.storeOptions.logins.map { " --logins \(ShellWord.quoted($0))" } ?? ""
    return "Start the server: btrpc web --listen :8443\(option)"
  }
}

/// Asks the user at the terminal.
enum TerminalPrompt {
  private static let pollInterval: Duration = .milliseconds(50)

  /// False for pipes, cron jobs and background jobs, which a read would stop.
  static var isAvailable: Bool {
    isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 && tcgetpgrp(STDIN_FILENO) == getpgrp()
  }

  static func confirm(_ question: String) async throws -> Bool {
    ["y", "yes"].contains(try await self.ask("\(question) [y/N]") ?? "")
  }

  /// The answer in lower case, without spaces; nil at the end of the input.
  private static func ask(_ question: String) async throws -> String? {
    CommandOutput.flushQuietly()
    Terminal.writeError(Terminal.escaped(question) + " ")
    // Ctrl-C cancels the task, which would not end a blocking read.
    var input: pollfd = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    while poll(&input, 1, 0) <= 0 { try await Task.sleep(for: self.pollInterval) }
    let answer: String? = try await LocalFile.onThread { try BoundedInput.readLine(STDIN_FILENO) }
    if answer == nil { Terminal.writeError("\n") }
    return answer?.lowercased().filter { !$0.isWhitespace }
  }
}
