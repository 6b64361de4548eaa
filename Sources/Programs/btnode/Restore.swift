// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
internal import Node
internal import Transport
internal import Trees
internal import Trust

struct Restore: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "restore",
    abstract: "Restore a node from a backup or a damaged store, as the first node of its cluster.",
    discussion: """
      EXAMPLES:
        btnode restore --dir node1 --from /mnt/disk/backups --root-key -
        btnode restore --dir node1 --from node1/generation-1 --accept-loss

      Use this if no node of a cluster works any more. Changes made after the backup are lost. First stop any two-way \
      sync with the domain: it would undo the newer work in its own copy, too. See docs/recovery.md#restore.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp("A folder of backups, a backup file, a store, or - for standard input.", valueName: "path"),
    completion: .file())
  var from: String?

  @Option(
    help: ArgumentHelp("Like --from with a backup file, but leaves the owner's profile in DIR.", valueName: "file"),
    completion: .file())
  var backup: String?

  @Flag(help: "If DIR has a store, keep that under another name.")
  var setAside: Bool = false

  @Flag(help: "Restore although other members answer. They stop serving when they meet the restored node.")
  var force: Bool = false

  @Option(
    help: ArgumentHelp("A file with the root key or recovery code; - asks.", valueName: "file"),
    completion: .file())
  var rootKey: String?

  @Flag(
    name: .customLong("apart"),
    help: "In the directory of a cluster's only node: do not begin a new incarnation.")
  var keepsIncarnation = false

  @Flag(
    name: .customLong("accept-loss"), help: "If the source is damaged, restore the intact files, and name the others.")
  var skipsDamage: Bool = false

  @Option(
    name: .customLong("except"),
    help: ArgumentHelp(
      "Lock out this user, device or node of the backup; may be repeated.", valueName: "path"))
  var excludedPrincipals: [String] = []

  @Option(
    name: .customLong("readmit"),
    help: ArgumentHelp(
      "Undo the later removal or replacement of this user, device or node; may be repeated.", valueName: "path"))
  var readmittedPrincipals: [String] = []

  @Option(
    help: ArgumentHelp(
      "On a new machine: where the node listens (default: the same as before).", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "On a new machine: the address that other machines connect to.", valueName: "host:port"),
    transform: NetworkAddress.parseArgument)
  var advertise: NetworkAddress?

  @Option(
    name: .customLong("profile"),
    help: ArgumentHelp("On a new machine: the owner's profile, if it was not lost.", valueName: "dir"),
    completion: .directory)
  var ownerProfile: String?

  @Option(
    name: .customLong("key-from"),
    help: ArgumentHelp(
      "A profile, or a node's directory, with the key of a key-isolated directory; may be repeated.", valueName: "dir"),
    completion: .directory)
  var keyDirectories: [String] = []

  func validate() throws {
    _ = try self.principalSelection()
    guard (self.from == nil) != (self.backup == nil) else { throw ValidationError("Give either --from or --backup.") }
    if self.rootKey == RootKeyFile.standardInput, (self.from ?? self.backup) == "-" {
      throw ValidationError("The backup uses standard input; to type the recovery code, give '--root-key /dev/tty'.")
    }
    if self.keepsIncarnation, self.rootKey != nil { throw ValidationError("Give either --root-key or --apart.") }
  }

  private func principalSelection() throws -> ClusterRestoration.CredentialValidityChoices {
    func paths(_ texts: [String]) throws -> [TreePath] {
      try texts.map { text in
        guard let path = try? TreePath(parsing: text), !path.isRoot else {
          throw ValidationError("This is not the path of a user, node or program: \(text)")
        }
        return path
      }
    }
    var choice = ClusterRestoration.CredentialValidityChoices()
    choice.invalidated = try paths(self.excludedPrincipals)
    choice.readmitted = try paths(self.readmittedPrincipals)
    if let both = choice.invalidated.first(where: choice.readmitted.contains) {
      throw ValidationError("Give \(both) either with --except or with --readmit.")
    }
    return choice
  }

  func run() async throws {
    let directory = NodeDirectory(self.directoryOption.directory)
    let unit: SystemdUnit? = SystemdUnit.isAvailable ? SystemdUnit(of: directory.path) : nil
    let journal: RestoreJournal = RestoreJournal(directory)
    if let installed = try await journal.resume() {
      let earlier: RestoreConclusion? = try? JSONDecoder().decode(RestoreConclusion.self, from: installed.report)
      let isRepeat: Bool = earlier?.options == self.decidingOptions
      if !isRepeat { Output.line("an interrupted restore with other options was finished first:") }
      await earlier?.perform(in: directory, storeSetAside: installed.storeSetAside, unit: unit)
      try await journal.end()
      if isRepeat { return }
    }
    let result: ClusterRestoration.Result = try await self.restore(in: directory, unit: unit)
    await self.conclusion(of: result, in: directory, unit: unit)
      .perform(in: directory, storeSetAside: result.storeSetAside, unit: unit)
    try await journal.end()
  }

  /// All options that affect the restored node. `--set-aside` and `--force` do not.
  private var decidingOptions: [String] {
    let single: [String?] = [
      self.from, self.backup, self.rootKey, self.ownerProfile, self.listen.map { "\($0)" },
      self.advertise.map { "\($0)" }, "\(self.keepsIncarnation)", "\(self.skipsDamage)",
    ]
    return single.map { $0 ?? "" }
      + [self.excludedPrincipals, self.readmittedPrincipals, self.keyDirectories].map { "\($0)" }
  }

  private func conclusion(of result: ClusterRestoration.Result, in directory: NodeDirectory, unit: SystemdUnit?)
    -> RestoreConclusion
  {
    // Scripts that use --backup expect the profile in the directory. But systemd gives that to another user.
    let movesProfile: Bool = self.from != nil || unit != nil
    return RestoreConclusion(
      result, options: self.decidingOptions,
      profile: movesProfile ? OwnerProfileInstaller(directory: directory).chooseDestination() : nil)
  }

  /// The key in the node's directory. Otherwise, a new node asks for the recovery code at a terminal.
  private static func defaultRootKey(for directory: NodeDirectory) -> String? {
    if FileManager.default.fileExists(atPath: directory.rootKey) { return directory.rootKey }
    let isNew: Bool = !FileManager.default.fileExists(atPath: directory.credential)
    return isNew && RecoveryCodePrompt.standard != nil ? RootKeyFile.standardInput : nil
  }

  private func restore(in directory: NodeDirectory, unit: SystemdUnit?) async throws -> ClusterRestoration.Result {
    let present: String? = Self.defaultRootKey(for: directory)
    var place = ClusterRestoration.RecreatedProcessSettings()
    (place.listen, place.advertise, place.ownerProfile) = (self.listen, self.advertise, self.ownerProfile)
    var restoration = ClusterRestoration(
      directory, rootKey: self.keepsIncarnation ? nil : self.rootKey ?? present, choice: try self.principalSelection(),
      place: place)
    restoration.skipsDamage = self.skipsDamage
    restoration.keyDirectories = self.keyDirectories
    restoration.setsStoreAside = self.setAside
    restoration.isForced = self.force
    restoration.defaultProfile = OwnerProfileInstaller.defaultProfile
    restoration.environment = ProcessInfo.processInfo.environment
    let progress: ProgressLine? = .forWork()
    defer { progress?.finish() }
    restoration.progress = progress
    let source: RestoreSource = try self.from.map(RestoreSource.init(path:)) ?? .backup(self.backup ?? "")
    restoration.makeReport = { try JSONEncoder().encode(self.conclusion(of: $0, in: directory, unit: unit)) }
    return try await restoration.run(from: source)
  }
}
