// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc trash`
struct TrashCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "trash",
    abstract: "Restore deleted files, and set how long the trash keeps them.",
    discussion: """
      EXAMPLES:
        btrpc trash list /projects
        btrpc trash restore /projects/plan.txt
        btrpc trash keep /projects 90d

      The trash keeps deleted and replaced files. In a domain from 'btnode setup', they expire after 30 days, unless \
      'btrpc trash keep' changes that for a directory. When space runs out, the oldest go sooner. If you were allowed \
      to delete a file, you can list it here, restore it, or delete it permanently.

      To see the previous versions of one file, use 'btrpc versions'.
      """,
    subcommands: [SetTrashRetention.self, TrashList.self, TrashRestore.self, TrashEmpty.self])
}

/// `btrpc trash keep`: sets how long files are kept that are removed from a directory.
struct SetTrashRetention: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "keep",
    abstract: "Set how long a directory's trash keeps deleted files.",
    discussion: """
      EXAMPLES:
        btrpc trash keep /projects 30d
        btrpc trash keep /projects/build off

      The setting also applies to all subdirectories that have none of their own. With 'off', files that are deleted \
      from now on do not go to the trash. With 'above', the directory inherits its parent's setting again. 'btrpc \
      stat' shows the setting.

      Only the owner of the directory or of / can do this.

      DETAILS:
      A new domain keeps files for 30 days, unless you give 'btnode init' another time with --trash-days.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "The directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var directory: RemotePath

  @Argument(
    help: "A number with s, m, h or d for seconds to days, at most 3650d; or off, or above.",
    transform: TrashRetention.parse)
  var time: TrashRetention

  func run(_ client: Client) async throws {
    let path = self.directory.text
    let info = try await withErrorPath(path) {
      try await client.setAttributes(path, AttributeChanges(trash: self.time.rule))
    }
    if self.options.json { try JSONOutput.print(FileJSON(path: path, info: info)) }
  }
}

/// The time for which removed files are kept, as an argument.
struct TrashRetention: Hashable, Sendable {
  let rule: TrashRule

  private static let secondsMax: UInt32 = 3_650 * 86_400

  static func parse(_ text: String) throws -> TrashRetention {
    switch text {
    case "off": return TrashRetention(rule: .kept(seconds: 0))
    case "above": return TrashRetention(rule: .asAbove)
    default: break
    }
    guard let unit = text.last.flatMap({ TrashText.units[$0] }), text.first != "+",
      let number = UInt32(text.dropLast()),
      number > 0, case let (seconds, hasOverflown) = number.multipliedReportingOverflow(by: unit), !hasOverflown,
      seconds <= Self.secondsMax
    else {
      throw ValidationError("A time is a number with s, m, h or d, such as 30d, at most 3650d; or off, or above.")
    }
    return TrashRetention(rule: .kept(seconds: seconds))
  }

}
