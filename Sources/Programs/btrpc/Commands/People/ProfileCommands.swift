// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
internal import Trust

/// `btrpc profile`
struct ProfileCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "profile",
    abstract: "Show, create and renew profiles.",
    discussion: """
      EXAMPLES:
        btrpc profile show

      A profile is the directory with your keys and the addresses of some nodes. \
      See docs/clusters-reference.md#a-profiles-files.
      """,
    subcommands: [
      ProfileShow.self, ProfileRequest.self, ProfileJoin.self, ProfileRenew.self, ProfileRecover.self,
      SaveProfileAddress.self, SetProfileDNSName.self,
    ])
}

/// `btrpc profile show`
struct ProfileShow: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "show",
    abstract: "Show your identity, your domain, and the nodes that btrpc tries first.",
    discussion: """
      EXAMPLES:
        btrpc profile show
      """)

  @OptionGroup var options: GlobalOptions

  private struct Shown: Encodable {
    var directory: String
    var domain: String
    var path: String?
    var expires: String?
    var hasAuthority: Bool
    var addresses: [String]
    var remembered: [String]
    var dns: String?
    /// Set for a device.
    var person: String?
  }

  func run() async throws {
    let profile = try self.options.loadProfile()
    let expires = profile.expires
    func describe(_ point: Profile.StartingPoint) -> String {
      point.path.map { "\(point.address) (\($0))" } ?? "\(point.address)"
    }
    let shown = Shown(
      directory: self.options.profileDirectory, domain: profile.domain, path: profile.path,
      expires: expires?.description, hasAuthority: profile.authority != nil,
      addresses: profile.startingPoints.map(describe),
      remembered: MemberMemory(profile)?.remembered.map(describe) ?? [], dns: profile.dns,
      person: profile.caller?.credential.device?.person.description)
    if self.options.json { return try JSONOutput.print(shown) }
    var rows = [
      ["profile:", shown.directory], ["domain:", "bt://\(shown.domain)/"], ["you are:", shown.path ?? "anonymous"],
    ]
    if let person = shown.person { rows.append(["device of:", person]) }
    if let expires { rows.append(["expires:", Format.time(expires)]) }
    rows.append(["authority:", shown.hasAuthority ? "yes, you can add nodes and users" : "no"])
    rows.append(["addresses:", shown.addresses.joined(separator: ", ")])
    if !shown.remembered.isEmpty { rows.append(["remembered:", shown.remembered.joined(separator: ", ")]) }
    if let dns = shown.dns { rows.append(["DNS name:", dns]) }
    for line in Format.table(rows) { try CommandOutput.printLine(line) }
  }
}

/// `btrpc profile request`
struct ProfileRequest: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "request",
    abstract: "Create keys in a new profile, and print its request for a credential.",
    discussion: """
      EXAMPLES:
        btrpc profile request ~/.config/blocktree > ann.request

      For an existing profile, the request is for its current keys. See docs/users.md#add-a-user-without-a-connection.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "A new directory, or an existing profile.", completion: .directory)
  var directory: String

  private struct Made: Encodable {
    var directory: String
    var request: String
  }

  func run() async throws {
    let directory = self.directory
    let request = try await LocalFile.onThread { try Profile.makeCredentialRequest(at: directory) }
    if self.options.json { return try JSONOutput.print(Made(directory: directory, request: request)) }
    try CommandOutput.write(request)
  }
}

/// `btrpc profile join`
struct ProfileJoin: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "join",
    abstract: "Install the credential that was issued for a profile's request.",
    discussion: """
      EXAMPLES:
        btrpc profile join ~/.config/blocktree --credential ann.join

      See docs/users.md#add-a-user-without-a-connection.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    name: .customLong("credential"), help: ArgumentHelp("The join package, or -.", valueName: "file"),
    completion: .file())
  var joinPackageFile: String

  @Argument(help: "The directory that 'btrpc profile request' made.", completion: .directory)
  var directory: String

  func run() async throws {
    let text: String = try await IssueOptions.read(self.joinPackageFile)
    let package: JoinPackage
    do { package = try JoinPackage(parsing: text) } catch {
      throw CommandFailure("\(self.joinPackageFile) cannot be read: \(error.sentence)")
    }
    let directory = self.directory
    try await LocalFile.onThread { try Profile.join(package, in: directory) }
    try IssueOptions.report(package.path, profile: directory, json: self.options.json)
  }
}

/// `btrpc profile renew`
struct ProfileRenew: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "renew",
    abstract: "Renew the profile's certificate, even if it has expired.",
    discussion: """
      EXAMPLES:
        btrpc profile renew --root-key /media/safe/root-key.pem
        btrpc --profile ann profile renew --authority home/profile

      See docs/operating.md#renew-certificates.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    name: .customLong("authority"), help: ArgumentHelp("A profile that holds an intermediate CA.", valueName: "dir"),
    completion: .directory)
  var authorityProfile: String?

  @Option(
    help: ArgumentHelp("A file with the root key or recovery code; - asks.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Option(help: "Days of validity (default: as long as the intermediate CA).")
  var days: Int?

  func validate() throws {
    if self.authorityProfile != nil, self.rootKey != nil {
      throw ValidationError("Give either --authority or --root-key.")
    }
    guard self.days.map((1...36_500).contains) ?? true else {
      throw ValidationError("A credential can be valid for 1 to 36500 days.")
    }
  }

  private struct Renewed: Encodable {
    var path: String
    var expires: String
    var hasNewDate: Bool
    var authorityExpires: String?
  }

  func run() async throws {
    let source: AuthoritySource? =
      self.rootKey.map { AuthoritySource.rootKey($0) } ?? self.authorityProfile.map { AuthoritySource.profile($0) }
    let (directory, lifetime) = (self.options.profileDirectory, self.days.map { Duration.seconds($0 * 86_400) })
    let renewal = try await LocalFile.onThread { try Profile.renew(directory, with: source, lifetime: lifetime) }
    await self.announce()
    if self.options.json {
      return try JSONOutput.print(
        Renewed(
          path: renewal.caller.credential.path.description, expires: renewal.caller.end.description,
          hasNewDate: renewal.caller.hasNewDate,
          authorityExpires: renewal.authorityExpires?.description))
    }
    let authority = renewal.authorityExpires.map { "; its authority ends on \($0.day)" } ?? ""
    try CommandOutput.printLine(Terminal.escaped(renewal.caller.summary + authority))
  }

  private func announce() async {
    var options: GlobalOptions = self.options
    options.timeout = DurationArgument(seconds: min(options.timeout.seconds, 5))
    do {
      try await withClient(try options.loadProfile(), configuration: options.clientConfiguration) {
        try await Devices($0).announceRenewal()
      }
    } catch let error as BlocktreeError where ["RETIRED_AUTHORITY", "EXPIRED"].contains(error.metadata["detail"]) {
      CommandOutput.printNote(
        "the domain has not recorded this renewal, because an authority has ended; "
          + "use 'btrpc user add --replace --request' with the owner's present profile")
    } catch let error as BlocktreeError where error.reason == .credentialRefused {
      CommandOutput.printNote("the domain refuses this profile: it was removed, or the authority was retired")
    } catch {
      // The domain also learns of the renewal from the person's next connection.
    }
  }
}

/// `btrpc profile dns`
struct SetProfileDNSName: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "dns",
    abstract: "Set the DNS name with which btrpc finds the domain's nodes.",
    discussion: """
      EXAMPLES:
        btrpc profile dns blocktree.example.org
        btrpc profile dns --remove

      See docs/clusters.md#find-the-domain-by-dns.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "The name.")
  var name: String?

  @Flag(help: "Remove the name from the profile.")
  var remove = false

  func validate() throws {
    guard self.remove == (self.name == nil) else { throw ValidationError("Give either a name or --remove.") }
  }

  private struct Changed: Encodable {
    var directory: String
    var dns: String?
  }

  func run() async throws {
    let (directory, name) = (self.options.profileDirectory, self.name)
    try await LocalFile.onThread { try Profile.setDNS(name, in: directory) }
    if self.options.json {
      return try JSONOutput.print(Changed(directory: directory, dns: try self.options.loadProfile().dns))
    }
  }
}
