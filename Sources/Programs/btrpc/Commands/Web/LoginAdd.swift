// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees
internal import Trust
internal import Web

/// `btrpc login add`
struct LoginAdd: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "add",
    abstract: "Give people a password for the page and WebDAV.",
    discussion: """
      Run this on the machine of 'btrpc web --listen', with a profile that can add people; with sudo for the service \
      btrpc-web. A login works at once, with the rights of its person to files. Its password is shown only now.

      EXAMPLES:
        btrpc login add /ann /bob
        btrpc login add /ann --device phone
        sudo btrpc login add /ann --replace
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var storeOptions: LoginStoreOptions

  @Option(help: ArgumentHelp("The login's name among the person's devices.", valueName: "name"))
  var device: String = "web"

  @Flag(help: "Replace an existing login. Its password, its sessions and its links stop working.")
  var replace: Bool = false

  @Argument(help: "The people.", completion: RemotePath.completion, transform: RemotePath.parse)
  var people: [RemotePath]

  func validate() throws {
    guard Set(self.people.map { Array($0.pathInDomain.utf8) }).count == self.people.count else {
      throw ValidationError("Name each person only once.")
    }
  }

  func run() async throws {
    try await self.storeOptions.withClientAndStore(self.options) { client, store in
      let devices = Devices(client)
      var claims: [DeviceClaim] = []
      for person in self.people { claims.append(try await self.checkedClaim(for: person, devices)) }
      try store.prepare()
      try store.requireDomain(client.domain)
      let present: [String] = try store.ids().compactMap { try? store.login($0).credentialPath }
      guard Set(present + claims.map(\.path.description)).count <= LoginStore.countMax else {
        throw CommandFailure("a server can have at most \(LoginStore.countMax) logins; remove some first")
      }
      var report = LoginReport()
      do {
        for claim in claims { report.logins.append(try await self.add(claim.person.description, devices, store)) }
      } catch {
        // These passwords cannot be shown later.
        if !report.logins.isEmpty { try self.print(report, store) }
        throw error
      }
      try self.print(report, store)
    }
  }

  private func checkedClaim(for person: RemotePath, _ devices: Devices) async throws -> DeviceClaim {
    let claim = try await devices.claim(named: self.device, of: person.text, isLogin: true)
    guard let present = try await devices.list(of: person.text).first(where: { $0.name == self.device }),
      !(present.isLogin && self.replace)
    else { return claim }
    throw CommandFailure(
      "\(person) already has the \(present.isLogin ? "login" : "device") '\(self.device)'; choose another name with "
        + "--device\(present.isLogin ? ", or use --replace for a new password" : "")")
  }

  private func add(_ person: String, _ devices: Devices, _ store: LoginStore) async throws -> LoginReport.Row {
    let (id, (login, password)) = (Secret.make(), WebLogin.make(person: person, device: self.device))
    _ = try await withErrorPath(login.credentialPath) {
      try await devices.addLogin(
        named: self.device, of: person, profileAt: store.profileDirectory(id), replaces: self.replace)
    }
    _ = try store.removeLogins(of: person, device: self.device)
    try store.add(login, id: id)
    return LoginReport.Row(person: person, device: self.device, user: login.user, password: password)
  }

  private func print(_ report: LoginReport, _ store: LoginStore) throws {
    if self.options.json { return try JSONOutput.print(report) }
    let rows = report.logins.map { [$0.person, $0.user ?? "", $0.password ?? ""].map { Terminal.escaped($0) } }
    for line in Format.table([["PERSON", "NAME", "PASSWORD"]] + rows) { try CommandOutput.printLine(line) }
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
