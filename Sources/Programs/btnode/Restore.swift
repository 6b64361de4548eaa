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
    abstract: "Restores a node from a backup, as the first process of its cluster.",
    discussion: """
      Use this if a cluster has lost its disks. Changes made after the backup are lost. First stop all programs that \
      synchronize with the domain: they would undo newer work in their own copies, too.

      On a new machine, you only need the backup and the root principal's key (--root-key). The command creates DIR, \
      with new keys for the process that made the backup, and with a profile of the domain's owner. The owner's old \
      profile keeps working if it is beside the root key, or named with --profile. Otherwise the owner gets new keys, \
      and the old ones are refused. The root key does not open cut-off directories: they need the owner's old \
      profile, or another holder of their key, which you name with --key-from.

      If the process's directory was not lost, the command uses it, but it must not contain a store (generation-1): \
      move a damaged store away first.

      The other processes of the cluster may have changes that are not in the backup. With the root principal's key, \
      the restored process begins a new incarnation of the cluster: the others discard their state as soon as they \
      reach it, and join again by themselves. The key is the file from 'btnode setup'. It is used if it is still \
      in the directory, or named with --root-key. Without it, move the stores of all other processes away before you \
      start the node again.

      To try a backup while the cluster is running, use 'btrpc backup verify', or restore it on a machine that cannot \
      reach the cluster. --apart works only in a process's existing directory.

      The backup still has principals that were removed, or got new keys, after it was made. The node's directory \
      remembers them, and keeps them out. A new directory does not know them, so the command lists all principals of \
      the backup. Name those to keep out with --except. The node replaces the keys that such people and devices held.

      Permissions and members of shared folders are those of the backup. Restoring the root cluster ends all links \
      for outsiders.

      FILE was made by 'btrpc cluster backup', or is a file ID.backup in a folder of 'btrpc backup'; - is standard \
      input. The whole backup is checked before the store is created.
      """)

  @OptionGroup var directoryOption: DirectoryOption

  @Option(
    help: ArgumentHelp(
      "A backup that 'btrpc cluster backup' or 'btrpc backup' made.", valueName: "file"), completion: .file())
  var backup: String

  @Option(help: ArgumentHelp("The root principal's key.", valueName: "file"), completion: .file())
  var rootKey: String?

  @Flag(
    name: .customLong("apart"),
    help: "Do not begin a new incarnation of the cluster, even if the root principal's key is available.")
  var keepsIncarnation = false

  @Flag(
    name: .customLong("accept-loss"), help: "If the backup is damaged, restore the intact files, and name the others.")
  var skipsDamage: Bool = false

  @Option(
    name: .customLong("except"),
    help: ArgumentHelp(
      "Keep out the principal with this path in the backup; may be repeated.", valueName: "path"))
  var excludedPrincipals: [String] = []

  @Option(
    name: .customLong("readmit"),
    help: ArgumentHelp(
      "Admit the principal with this path in the backup, even if it was removed or got new keys since then; may be "
        + "repeated.", valueName: "path"))
  var readmittedPrincipals: [String] = []

  @Option(
    help: ArgumentHelp(
      "On a new machine: where the process listens (default: the same as before).", valueName: "host:port"),
    transform: ListenAddress.parseArgument)
  var listen: ListenAddress?

  @Option(
    help: ArgumentHelp(
      "On a new machine: the address that other machines connect to, if it differs from the one that the process "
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
      "A profile, or a process's directory, with the key of a cut-off directory; may be repeated.", valueName: "dir"),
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
