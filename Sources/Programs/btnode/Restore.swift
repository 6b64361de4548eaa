// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
internal import Node
internal import Transport
internal import Trust

struct Restore: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "restore",
    abstract: "Restore a node from a backup, as the first node of its cluster.",
    discussion: """
      EXAMPLES:
        btnode restore --dir home --backup cluster.backup --root-key root-key.pem

      Use this if a cluster has lost its disks. To get back only some files, use 'btrpc backup get' instead.

      Changes made after the backup are lost. First stop any two-way sync with the domain: it would undo the newer \
      work in its own copy, too.

      On a new machine, you need only the backup and the root key, which is the file root-key.pem from 'btnode setup'. \
      The command checks the whole backup. Then it creates DIR, with new keys for the node that made the backup, and \
      with a profile for the domain's owner. Start the node with 'btnode run'.

      The backup is a file ID.backup in a folder of 'btrpc backup', or a file from 'btrpc cluster backup'. With \
      --backup -, the command reads standard input.

      DETAILS:
      The owner's old profile keeps working if it is beside the root key, or if you name it with --profile. Otherwise \
      the owner gets new keys, and the old ones are refused.

      The root key cannot decrypt key-isolated directories (see 'btrpc help revoke'). For those, you need the owner's \
      old profile, or another holder of their key, which you name with --key-from.

      If the node's directory still exists, the command uses it, along with the root key if that is still there. The \
      directory must not contain a store (generation-1), so move a damaged store away first.

      The cluster's other nodes may have changes that the backup lacks. With the root key, the restored node begins a \
      new incarnation of the cluster: the other nodes discard their data as soon as they reach it, and rejoin \
      automatically. Without the root key, you must move the stores of all other nodes away before you start the \
      restored node.

      To test a backup while the cluster is running, use 'btrpc backup verify', or restore it on a machine that cannot \
      reach the cluster. --apart works only in a node's existing directory.

      A backup still contains the users, devices and nodes that were removed or got new keys later. The node's \
      existing directory remembers them, and keeps them locked out. A new directory cannot know them, so the command \
      lists everyone in the backup. Use --except for each one that must stay locked out. The node then replaces the \
      keys that those users and devices held.

      Permissions and the members of shared folders return to their state in the backup. Restoring the root cluster \
      revokes all links from 'btrpc share link'.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp(
      "A backup that 'btrpc cluster backup' or 'btrpc backup' made.", valueName: "file"), completion: .file())
  var backup: String

  @Option(help: ArgumentHelp("The root key.", valueName: "file"), completion: .file())
  var rootKey: String?

  @Flag(
    name: .customLong("apart"),
    help: "Do not begin a new incarnation of the cluster, even if the root key is available.")
  var keepsIncarnation = false

  @Flag(
    name: .customLong("accept-loss"), help: "If the backup is damaged, restore the intact files, and name the others.")
  var skipsDamage: Bool = false

  @Option(
    name: .customLong("except"),
    help: ArgumentHelp(
      "Lock out this user, device or node of the backup; may be repeated.", valueName: "path"))
  var excludedPrincipals: [String] = []

  @Option(
    name: .customLong("readmit"),
    help: ArgumentHelp(
      "Admit this user, device or node of the backup, even if it was removed or got new keys since then; may be "
        + "repeated.", valueName: "path"))
  var readmittedPrincipals: [String] = []

  @Option(
    help: ArgumentHelp(
      "On a new machine: where the node listens (default: the same as before).", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "On a new machine: the address that other machines connect to, if it differs from the one that the node "
        + "listens on.", valueName: "host:port"),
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
    if self.keepsIncarnation, self.rootKey != nil { throw ValidationError("Give either --root-key or --apart.") }
  }

  private func principalSelection() throws -> ClusterRestoration.CredentialValidityChoices {
    func paths(_ texts: [String]) throws -> [TreePath] {
      try texts.map { text in
        guard let path = try? TreePath(parsing: text), !path.isRoot else {
          throw ValidationError("This is not the path of a person or process: \(text)")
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
    let present = FileManager.default.fileExists(atPath: directory.rootKey) ? directory.rootKey : nil
    var place = ClusterRestoration.RecreatedProcessSettings()
    (place.listen, place.advertise, place.ownerProfile) = (self.listen, self.advertise, self.ownerProfile)
    place.sudoUserID = OwnerProfileInstaller.sudoUser?.number
    // A profile renews its certificates when it is used. Use a copy, so that root does not write into another user's
    // folder.
    let copy = try self.ownerProfile.flatMap {
      place.sudoUserID == nil ? nil : try OwnerProfileInstaller.privateCopy(of: $0)
    }
    defer { if let copy { try? FileManager.default.removeItem(atPath: copy) } }
    if let copy { place.ownerProfile = copy }
    var restoration = ClusterRestoration(
      directory, rootKey: self.keepsIncarnation ? nil : self.rootKey ?? present, choice: try self.principalSelection(),
      place: place)
    restoration.skipsDamage = self.skipsDamage
    restoration.keyDirectories = self.keyDirectories
    let result = try await restoration.run(backup: self.backup)
    Output.line(
      "restored \(result.process) from log entry \(result.backup.index): \(result.backup.recordCount) records; "
        + "it is the only process of its cluster now"
        + (result.incarnation.map { ", in incarnation \($0)" }
          ?? "; make sure that no other process runs with its old store"))
    if result.backup.mayBeStale {
      Output.line(
        "warning: the backup may be stale: its process could not catch up with a leader, so an earlier backup may have "
          + "more recent changes")
    }
    for warning in result.keyWarnings { Output.line("warning: \(warning)") }
    self.printDamagedFiles(result.backup)
    if let losses = result.losses { self.printLosses(losses, generation: result.backup.generation) }
    Output.line("permissions and members of shared folders are those of the backup: repeat later changes")
    if result.backup.generation == 1 { Output.line("all links for outsiders have ended, if there were any") }
    Output.line("sites that were delegated after the backup are missing, if there were any: see 'btnode help reattach'")
    self.printPrincipals(result)
    if let revived = result.recreatedProcess { try await self.printNextSteps(revived, result.process, directory) }
  }

  /// Names the files that lack data in the backup. Their paths are encrypted there.
  private func printDamagedFiles(_ backup: BackupSummary) {
    if backup.damagedFiles.isEmpty { return }
    let more = backup.omittedDamagedFileCount > 0 ? ", and \(backup.omittedDamagedFileCount) more" : ""
    Output.line(
      "the backup lacks data of these files, which no process had any more: "
        + backup.damagedFiles.map { "\($0)" }.joined(separator: ", ") + more)
  }

  private func printLosses(_ losses: RestoreLosses, generation: UInt64) {
    if losses.files.isEmpty, losses.unidentifiedCount == 0 { return Output.line("no file was skipped") }
    Output.line("warning: these files are damaged in the backup; get them from another one with 'btrpc backup get':")
    for (inode, paths) in losses.files.sorted(by: { $0.key < $1.key }) {
      if paths.isEmpty { Output.line("  \(generation):\(inode), whose path is unknown") }
      for path in paths {
        // Other people choose names, which must not control the terminal.
        let isPlain: Bool = path.unicodeScalars.allSatisfy {
          ![.control, .format].contains($0.properties.generalCategory)
        }
        let name: String = isPlain ? path : path.unicodeScalars.map { $0.escaped(asASCII: true) }.joined()
        Output.line("  \(name) (\(generation):\(inode))\(path.hasSuffix("/") ? ", and the files in it" : "")")
      }
    }
    if losses.unidentifiedCount > 0 {
      Output.line("  \(losses.unidentifiedCount) more, whose ids are unknown; 'btrpc check' finds their names")
    }
  }

  /// Prints what was made on a new machine, and the next steps.
  private func printNextSteps(
    _ revived: ClusterRestoration.RecreatedProcess, _ process: TreePath, _ directory: NodeDirectory
  )
    async throws
  {
    let unit = SystemdUnit.isAvailable ? SystemdUnit(of: directory.path) : nil
    // systemd gives the directory to another user, and the profile with it.
    let profile =
      if unit != nil, revived.owner != nil {
        try await OwnerProfileInstaller(directory: directory).install()
      } else {
        OwnerProfileInstaller.LocationWithAdvice(path: directory.profile)
      }
    let start = unit.map(OwnerProfileInstaller.startCommand) ?? ["btnode", "run", "--dir", directory.path]
    Output.line(
      "\n\(process) has new keys, and listens on \(revived.listen); other machines connect to \(revived.address).")
    if let owner = revived.owner {
      Output.line(
        revived.hasFormerKeys
          ? "\(profile.path) is the profile of \(owner), with its old keys."
          : "\(profile.path) is a new profile of \(owner). Old profiles of that person are refused from now on.")
    }
    if let advice = profile.advice { Output.line(advice) }
    Output.line(
      """

      Start the process:   \(start.map(ShellWord.quoted).joined(separator: " "))
      Look around:         btrpc --profile \(profile.path) ls /
      Other people:        btrpc --address \(revived.address) ls /
      Lost for good:       btrpc --profile \(profile.path) process remove PATH, for each other process
      In others' hands:    btrpc --profile \(profile.path) rekey /, if a stranger may have the lost machine
      """)
  }

  /// The maximum number of principals that are listed.
  private static let listedPrincipalCountMax = 1_000

  /// Lists principals of the backup, because only people can tell which of them should be removed.
  private func printPrincipals(_ result: ClusterRestoration.Result) {
    func time(_ nanoseconds: Int64) -> String { "\(Timestamp(nanoseconds: nanoseconds))".prefix(19) + "Z" }
    let made = time(result.backup.nanoseconds)
    let out = result.principals.filter { $0.invalidation != nil }
    if !out.isEmpty {
      Output.line("kept out, as they were removed or got new keys after the backup was made, at \(made):")
      self.printList(out) { principal in
        principal.invalidation.map { "\($0.isReplaced ? "other keys" : "removed") at \(time($0.time))" } ?? ""
      }
    }
    if result.hasFormerCredentialList { return }
    let back = result.principals.filter { $0.invalidation == nil && $0.path != result.process }
    if back.isEmpty { return }
    Output.line(
      "it is unknown who was removed after the backup was made, at \(made). These have access again:")
    self.printList(back) { principal in
      "issued at "
        + time(Int64(clamping: principal.issued.multipliedReportingOverflow(by: 1_000_000).partialValue))
    }
    // The keys in a new directory were issued for this store, and the backup does not know them.
    let unwanted = result.recreatedProcess == nil ? "the store" : self.directoryOption.directory
    Output.line(
      "If one of them was removed since then, move \(unwanted) away and restore again with --except PATH, or remove it "
        + "with 'btrpc rm' as soon as the node runs.")
  }

  /// Prints a line for each principal, and the number of those that are left out.
  private func printList(
    _ principals: [ClusterRestoration.PrincipalInBackup], note: (ClusterRestoration.PrincipalInBackup) -> String
  ) {
    for principal in principals.prefix(Self.listedPrincipalCountMax) {
      Output.line("  \(principal.path)  \(principal.kind.kindName), \(note(principal))")
    }
    let more = principals.count - Self.listedPrincipalCountMax
    if more > 0 { Output.line("  and \(more) more") }
  }
}

extension VerifiedCredential.PrincipalKind {
  fileprivate var kindName: String {
    switch self {
    case .process: "process"
    case .user: "person"
    }
  }
}
