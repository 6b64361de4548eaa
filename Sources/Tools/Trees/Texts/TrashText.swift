// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trust

/// The sentences about the trash that the commands and the page share.
package enum TrashText {
  package static let changed: String =
    "the content has changed since it went to the trash, through another name or a program that had the file open"

  /// The most paths that get a line of their own for the same cause.
  private static let lineCountMax: Int = 20

  package static let units: [Character: UInt32] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]

  /// Such as `30d`. Uses the largest unit of which the time is a whole multiple.
  package static func retention(_ seconds: UInt32) -> String {
    for (unit, length) in Self.units.sorted(by: { $0.value > $1.value }) where seconds % length == 0 {
      return "\(seconds / length)\(unit)"
    }
    return "\(seconds)s"
  }

  package static func name(of kind: TrashItem.Kind) -> String {
    switch kind {
    case .removed: "removed"
    case .version: "version"
    default: "unknown"
    }
  }

  package static func summary(of report: RestoreReport, at target: RemotePath) -> String {
    let (time, items) = (Format.time(report.removed), Self.items(report.itemCount))
    guard let file = report.file else { return "restored \(items) in \(target), removed at \(time)" }
    if file.isVersion { return "restored \(target), a former version that was replaced at \(time)" }
    if !report.failures.isEmpty { return "restored only a part of \(target), removed at \(time)" }
    return "restored \(target), removed at \(time)" + (report.itemCount == 0 ? "" : ", and \(items) in it")
  }

  /// The parts of a restore that failed, or that the user may not expect.
  package static func notes(on report: RestoreReport) -> [Explanation] {
    let path = report.path
    var notes = Self.lines(for: report.failures.keys) { path in
      let cause: Explanation = report.failures[path].map(ErrorText.explanation) ?? ""
      return report.failures[path] is BlocktreeError ? cause.about("\(path): this stays in the trash") : cause
    }
    notes += Self.lines(for: report.changed) { "\($0): \(Self.changed)" }
    notes += Self.lines(for: report.hidden) { "\($0): any files in its trash stay there, as you may not see them" }
    if report.isMoreClosed {
      notes.append(
        Explanation(
          "\(path): fewer users have access than before (mode \(report.info.mode))",
          remedy: "its owner can open it with 'btrpc chmod' or 'btrpc grant'"))
    }
    if let note = report.info.automaticShareNote {
      notes.append(note.about(path))
      notes.append("\(path): grants on single files stay, and files count for their owners until all fit your quota")
    }
    if report.hasOtherOwner { notes.append("\(path): it now belongs to \(report.info.owner)") }
    if report.isCopy, report.file?.isVersion != true {
      notes.append("\(path): this is a copy; any former versions stay in the trash at the old place")
    }
    if let last = report.remaining.last {
      notes.append(
        Explanation(
          "\(path): the trash still has \(Self.items(report.remaining.count)) from other removals or with "
            + "taken names, such as \(last.originalPath)",
          remedy: "see 'btrpc trash list', and 'btrpc trash restore --since'"))
    }
    return notes
  }

  package static func notes(afterEmptying found: TrashSearch.Findings) -> [String] {
    let unsearched = Self.lines(for: found.unsearched.keys) { path in
      guard let error = found.unsearched[path], error.reason != .permissionDenied else {
        return "\(path): its trash was not emptied; only users who may remove files from there can do that"
      }
      return "\(path): its trash was not emptied: \(ErrorText.text(for: error as any Error))"
    }
    let sticky: [Explanation] = Self.lines(for: found.partlySearched) {
      "\($0): any files of other users stay in its trash, as the directory is sticky; its owner can delete them"
    }
    return (unsearched + sticky).map(\.description)
  }

  package static func note(onOthers found: FileVersions) -> String? {
    if found.others.isEmpty { return nil }
    return "the trash has \(Self.items(found.others.count)) of other files with this name; see 'btrpc trash list "
      + "\(ShellWord.quoted(found.path.description))'"
  }

  package static func explanation(of error: TrashError) -> Explanation {
    switch error {
    case .notInTrash(let path): Explanation("\(path): this is not in the trash", remedy: "see 'btrpc trash list'")
    case .unknownID(let path, let id):
      Explanation("\(path): the trash has nothing with the id \(id) for it", remedy: "see 'btrpc trash list'")
    case .hidden(let path, let directory):
      Explanation(
        "\(path): only users who may remove files from \(directory) can see and restore removed files and "
          + "former versions there", remedy: "ask its owner, or use another profile")
    case .removedWithDirectory(let path, let directory):
      Explanation(
        "\(path): this was removed together with \(directory)",
        remedy: "restore that directory, or use 'btrpc trash restore --to'")
    case .onlyEarlierRemovals(let path):
      Explanation(
        "\(path): nothing was restored, as the directory was restored or changed after the last removal",
        remedy: "see 'btrpc trash list', and choose a time with 'btrpc trash restore --since'")
    case .nothingRemoved(let path, hasVersions: true):
      Explanation(
        "\(path): no deleted file was found, only previous versions of files",
        remedy: "see 'btrpc trash list', and restore each with 'btrpc versions FILE --restore ID'")
    case .nothingRemoved(let path, hasVersions: false):
      Explanation("\(path): no file with a free name was deleted in that time", remedy: "see 'btrpc trash list'")
    case .nameTaken(let path):
      Explanation(
        "\(path): nothing was restored, as the name is taken",
        remedy: "name another path with --to, or replace the present file with 'btrpc versions --restore ID'")
    case .parentMissing(let path):
      Explanation(
        "\(path): its parent directory does not exist", remedy: "restore that first, or name another path with --to")
    case .gone(let path): "\(path): the item has just left the trash: it was deleted, moved or restored"
    case .interrupted(let path, let cause):
      "\(path): only a part was restored: \(ErrorText.text(for: cause)); restore it again for the rest"
    }
  }

  private static func items(_ count: Int) -> String { count == 1 ? "1 item" : "\(count) items" }

  private static func lines(for paths: some Collection<TreePath>, _ line: (TreePath) -> Explanation) -> [Explanation] {
    let more = paths.count - Self.lineCountMax
    return paths.sorted().prefix(Self.lineCountMax).map(line) + (more > 0 ? ["and \(more) more like these"] : [])
  }
}
