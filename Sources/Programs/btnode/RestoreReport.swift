// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Node
internal import Transport
internal import Trust

/// Tells the operator what a restore has brought back, what is lost, and what to do next.
struct RestoreReport {
  let result: ClusterRestoration.Result
  let directory: NodeDirectory

  private static let listedPrincipalCountMax: Int = 1_000

  private static func time(_ nanoseconds: Int64) -> String { "\(Timestamp(nanoseconds: nanoseconds))".prefix(19) + "Z" }

  func printOutcome() {
    let (result, backup): (ClusterRestoration.Result, BackupSummary) = (self.result, self.result.backup)
    Output.line(
      "restored \(result.process) from log entry \(backup.index): \(backup.recordCount) records; "
        + "it is the only process of its cluster now"
        + (result.incarnation.map { ", in incarnation \($0)" }
          ?? "; make sure that no other node runs with its old store"))
    let hours: Int64 = max(Timestamp.now.seconds - Timestamp(nanoseconds: backup.nanoseconds).seconds, 0) / 3_600
    let age: String = hours < 1 ? "within the last hour" : hours < 48 ? "\(hours) h ago" : "\(hours / 24) days ago"
    let event: String = result.source.isStore ? "was last changed" : "was made"
    Output.line("the \(result.source.noun) \(result.source.path) \(event) at \(Self.time(backup.nanoseconds)), \(age)")
    if let path = result.storeSetAside { Output.line("the former store is in \(path); delete it when all is well") }
    if backup.mayBeStale {
      Output.line(
        "warning: the backup may be stale: its node could not catch up with a leader, so an earlier backup may have "
          + "more recent changes")
    }
    for member in result.answeringMembers {
      Output.line(
        "warning: \(member) still answers, and may accept changes that the restored node lacks; stop it, and run "
          + "'btnode rejoin' for it")
    }
    for warning in result.warnings + result.storeWarnings { Output.line("warning: \(warning)") }
    if !backup.damagedFiles.isEmpty {
      // Their paths are encrypted in the backup.
      let more: String = backup.omittedDamagedFileCount > 0 ? ", and \(backup.omittedDamagedFileCount) more" : ""
      Output.line(
        "the backup lacks data of these files, which no node had any more: "
          + backup.damagedFiles.map { "\($0)" }.joined(separator: ", ") + more
          + "; an earlier backup may have them")
    }
    if let losses = result.losses { self.printLosses(losses) }
    if !result.source.isStore {
      Output.line("permissions and members of shared folders are those of the backup: repeat later changes")
      Output.line(
        "sites that were delegated after the backup are missing, if there were any: see 'btnode help reattach'")
    }
    if backup.generation == 1 { Output.line("all links for outsiders have ended, if there were any") }
    self.printPrincipals()
  }

  private func printLosses(_ losses: RestoreLosses) {
    if !losses.outdatedFiles.isEmpty {
      Output.line("warning: these files have lost their last changes:")
      self.printFiles(losses.outdatedFiles, directoryNote: ", which may lack its newest files")
    }
    if losses.files.isEmpty, losses.unidentifiedCount == 0 {
      let isWhole: Bool = self.result.storeWarnings.isEmpty && self.result.backup.damagedFiles.isEmpty
      if isWhole, losses.outdatedFiles.isEmpty { Output.line("no file was skipped") }
      return
    }
    let source: String =
      self.result.source.isStore ? "the store; get them from a backup" : "the backup; get them from another one"
    Output.line("warning: these files are damaged in \(source) with 'btrpc backup get':")
    self.printFiles(losses.files, directoryNote: ", and the files in it")
    if losses.unidentifiedCount > 0 {
      Output.line("  \(losses.unidentifiedCount) more, whose ids are unknown; 'btrpc check' finds their names")
    }
    Output.line(
      "first free their names with 'btrpc check --remove' and 'btrpc rm --permanent', and choose a backup from before "
        + "the damage with --at")
  }

  private func printFiles(_ files: [UInt64: [String]], directoryNote: String) {
    for (inode, paths) in files.sorted(by: { $0.key < $1.key }) {
      let id: String = "\(self.result.backup.generation):\(inode)"
      if paths.isEmpty { Output.line("  \(id), whose path is unknown") }
      for path in paths {
        // Other people choose names, which must not control the terminal.
        let isPlain: Bool = path.unicodeScalars.allSatisfy {
          ![.control, .format].contains($0.properties.generalCategory)
        }
        let name: String = isPlain ? path : path.unicodeScalars.map { $0.escaped(asASCII: true) }.joined()
        Output.line("  \(name) (\(id))\(path.hasSuffix("/") ? directoryNote : "")")
      }
    }
  }

  /// Lists principals of the backup, because only people can tell which of them should be removed.
  private func printPrincipals() {
    let result: ClusterRestoration.Result = self.result
    let since: String =
      "after the \(result.source.isStore ? "store's last change" : "backup was made"), at \(Self.time(result.backup.nanoseconds))"
    let out: [ClusterRestoration.PrincipalInBackup] = result.principals.filter { $0.invalidation != nil }
    if !out.isEmpty {
      Output.line("kept out, as they were removed or got new keys \(since):")
      self.printList(out) { principal in
        principal.invalidation.map { "\($0.isReplaced ? "other keys" : "removed") at \(Self.time($0.time))" } ?? ""
      }
    }
    let back: [ClusterRestoration.PrincipalInBackup] = result.principals.filter {
      $0.invalidation == nil && $0.path != result.process
    }
    guard !back.isEmpty, !result.hasFormerCredentialList || result.source.isStore else { return }
    Output.line(
      result.hasFormerCredentialList
        ? "These have access:" : "it is unknown who was removed \(since). These have access again:")
    self.printList(back) { principal in
      "issued at "
        + Self.time(Int64(clamping: principal.issued.multipliedReportingOverflow(by: 1_000_000).partialValue))
    }
    Output.line(
      "If one of them was removed since then, restore again with --set-aside, --except PATH and --profile for "
        + "your profile, or use 'btrpc user remove' or 'btrpc node remove' as soon as the node runs.")
  }

  /// Prints a line for each principal, and the number of those that are left out.
  private func printList(
    _ principals: [ClusterRestoration.PrincipalInBackup], note: (ClusterRestoration.PrincipalInBackup) -> String
  ) {
    for principal in principals.prefix(Self.listedPrincipalCountMax) {
      Output.line("  \(principal.path)  \(principal.kind == .process ? "process" : "person"), \(note(principal))")
    }
    let more: Int = principals.count - Self.listedPrincipalCountMax
    if more > 0 { Output.line("  and \(more) more") }
  }

  /// - Parameter profile: the owner's profile, if the restore has made one.
  func printNextSteps(profile: OwnerProfileInstaller.LocationWithAdvice?, unit: SystemdUnit?) {
    Output.line("")
    if let made = self.result.recreatedProcess {
      Output.line(
        "\(self.result.process) has new keys, and listens on \(made.listen); other machines connect to \(made.address)."
      )
    }
    if let owner = self.result.recreatedOwner, let profile {
      Output.line(
        owner.hasFormerKeys
          ? "\(profile.path) is the profile of \(owner.path), with its old keys."
          : "\(profile.path) is a new profile of \(owner.path). Old profiles of that user are refused from now on.")
      if let advice = profile.advice { Output.line(advice) }
    }
    let start: [String] =
      unit.map(OwnerProfileInstaller.startCommand) ?? ["btnode", "run", "--dir", self.directory.path]
    let btrpc: String = profile.map { "btrpc --profile \(ShellWord.quoted($0.path))" } ?? "btrpc"
    Output.line(
      """

      Start the node:      \(start.map(ShellWord.quoted).joined(separator: " "))
      Look around:         \(btrpc) ls /
      Resume backups:      \(btrpc) backup schedule FOLDER\(profile == nil ? ", unless your profile still has the schedule" : "")
      Back up now:         \(btrpc) backup create FOLDER
      Lost for good:       \(btrpc) node remove PATH, for each other node
      """)
    guard let made = self.result.recreatedProcess else { return }
    Output.line(
      """
      Other users:         btrpc --address \(made.address) ls /, or that address in their profile.json
      In others' hands:    \(btrpc) rekey /, if a stranger may have the lost machine
      """)
  }
}
