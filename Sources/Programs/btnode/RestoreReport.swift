// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Node
internal import Trust

/// Tells the operator what a restore has brought back, and what is lost.
struct RestoreReport {
  private let result: ClusterRestoration.Result
  private(set) var lines: [String] = []

  private static let listedPrincipalCountMax: Int = 1_000

  private static func time(_ nanoseconds: Int64) -> String { "\(Timestamp(nanoseconds: nanoseconds))".prefix(19) + "Z" }

  init(_ result: ClusterRestoration.Result) {
    self.result = result
    self.addOutcome()
  }

  private mutating func addOutcome() {
    let (result, backup): (ClusterRestoration.Result, BackupSummary) = (self.result, self.result.backup)
    self.lines.append(
      "restored \(result.process) from log entry \(backup.index): \(backup.recordCount) records; "
        + "it is the only node of its cluster now"
        + (result.incarnation.map { ", in incarnation \($0)" } ?? ""))
    let hours: Int64 = max(Timestamp.now.seconds - Timestamp(nanoseconds: backup.nanoseconds).seconds, 0) / 3_600
    let age: String = hours < 1 ? "within the last hour" : hours < 48 ? "\(hours) h ago" : "\(hours / 24) days ago"
    let event: String = result.source.isStore ? "was last changed" : "was made"
    self.lines.append(
      "the \(result.source.noun) \(result.source.path) \(event) at \(Self.time(backup.nanoseconds)), \(age)")
    if backup.mayBeStale {
      self.lines.append(
        "warning: the backup may be stale: its node could not catch up with a leader, so an earlier backup may have "
          + "more recent changes")
    }
    for member in result.answeringMembers {
      self.lines.append(
        "warning: \(member) still answers, and may accept changes that the restored node lacks; stop it before you use "
          + "the restored node" + (member == result.process ? "" : ", and run 'btnode rejoin' for it"))
    }
    for warning in result.warnings + result.storeWarnings { self.lines.append("warning: \(warning)") }
    if !backup.damagedFiles.isEmpty {
      // Their paths are encrypted in the backup.
      let more: String = backup.omittedDamagedFileCount > 0 ? ", and \(backup.omittedDamagedFileCount) more" : ""
      self.lines.append(
        "the backup lacks data of these files, which no node had any more: "
          + backup.damagedFiles.map { "\($0)" }.joined(separator: ", ") + more
          + "; an earlier backup may have them")
    }
    if let losses = result.losses { self.addLosses(losses) }
    if !result.source.isStore {
      self.lines.append("permissions and members of shared folders are those of the backup: repeat later changes")
      self.lines.append(
        "sites that were added after the backup are missing, if there were any: see docs/recovery.md#reattach-a-site")
    }
    if backup.generation == 1 { self.lines.append("all links for outsiders have ended, if there were any") }
    self.addPrincipals()
  }

  private mutating func addLosses(_ losses: RestoreLosses) {
    if !losses.outdatedFiles.isEmpty {
      self.lines.append("warning: these files have lost their last changes:")
      self.addFiles(losses.outdatedFiles, directoryNote: ", which may lack its newest files")
    }
    if losses.files.isEmpty, losses.unidentifiedCount == 0 {
      let isWhole: Bool = self.result.storeWarnings.isEmpty && self.result.backup.damagedFiles.isEmpty
      if isWhole, losses.outdatedFiles.isEmpty { self.lines.append("no file was skipped") }
      return
    }
    let source: String =
      self.result.source.isStore ? "the store; get them from a backup" : "the backup; get them from another one"
    self.lines.append("warning: these files are damaged in \(source) with 'btrpc backup get':")
    self.addFiles(losses.files, directoryNote: ", and the files in it")
    if losses.unidentifiedCount > 0 {
      self.lines.append("  \(losses.unidentifiedCount) more, whose ids are unknown; 'btrpc check' finds their names")
    }
    self.lines.append(
      "first free their names with 'btrpc check --remove' and 'btrpc rm --permanent', and choose a backup from before "
        + "the damage with --at")
  }

  private mutating func addFiles(_ files: [UInt64: [String]], directoryNote: String) {
    for (inode, paths) in files.sorted(by: { $0.key < $1.key }) {
      let id: String = "\(self.result.backup.generation):\(inode)"
      if paths.isEmpty { self.lines.append("  \(id), whose path is unknown") }
      for path in paths {
        // Other people choose names, which must not control the terminal.
        let isPlain: Bool = path.unicodeScalars.allSatisfy {
          ![.control, .format].contains($0.properties.generalCategory)
        }
        let name: String = isPlain ? path : path.unicodeScalars.map { $0.escaped(asASCII: true) }.joined()
        self.lines.append("  \(name) (\(id))\(path.hasSuffix("/") ? directoryNote : "")")
      }
    }
  }

  /// Lists principals of the backup, because only people can tell which of them should be removed.
  private mutating func addPrincipals() {
    let result: ClusterRestoration.Result = self.result
    let since: String =
      "after the \(result.source.isStore ? "store's last change" : "backup was made"), at \(Self.time(result.backup.nanoseconds))"
    let out: [ClusterRestoration.PrincipalInBackup] = result.principals.filter { $0.invalidation != nil }
    if let id = result.laterBackup { self.lines.append("the removals in the later backup \(id) were applied, too") }
    if !out.isEmpty {
      self.lines.append("kept out, as they were removed or got new keys \(since):")
      self.addList(out) { principal in
        principal.invalidation.map { "\($0.isReplaced ? "other keys" : "removed") at \(Self.time($0.time))" } ?? ""
      }
      self.lines.append(
        "To let one of them in with the keys in the backup, restore again with --set-aside and --readmit PATH.")
    }
    let back: [ClusterRestoration.PrincipalInBackup] = result.principals.filter {
      $0.invalidation == nil && $0.path != result.process
    }
    guard !back.isEmpty, !result.hasFormerCredentialList || result.source.isStore else { return }
    let unknownSince: String = result.laterBackup.map { "after the backup \($0)" } ?? since
    self.lines.append(
      result.hasFormerCredentialList
        ? "These have access:" : "it is unknown who was removed \(unknownSince). These have access again:")
    self.addList(back) { principal in
      "issued at "
        + Self.time(Int64(clamping: principal.issued.multipliedReportingOverflow(by: 1_000_000).partialValue))
    }
    self.lines.append(
      "If one of them was removed since then, restore again with --set-aside, --except PATH and --profile for "
        + "your profile, or use 'btrpc user remove' or 'btrpc node remove' as soon as the node runs.")
  }

  /// Adds a line for each principal, and the number of those that are left out.
  private mutating func addList(
    _ principals: [ClusterRestoration.PrincipalInBackup], note: (ClusterRestoration.PrincipalInBackup) -> String
  ) {
    for principal in principals.prefix(Self.listedPrincipalCountMax) {
      let kind: String = principal.kind == .process ? "node or program" : "user"
      self.lines.append("  \(principal.path)  \(kind), \(note(principal))")
    }
    let more: Int = principals.count - Self.listedPrincipalCountMax
    if more > 0 { self.lines.append("  and \(more) more") }
  }
}
