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

      Deleted and replaced files stay for 30 days by default, or less when space runs out.

      See docs/trash.md.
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

      A shorter time also applies to files that are already in the trash.

      See docs/trash.md#change-how-long-files-are-kept.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: "The directory.", completion: RemotePath.completion, transform: RemotePath.parse)
  var directory: RemotePath

  @Argument(
    help: "A time such as 12h or 90d; off for no trash; or above, to inherit the parent's setting.",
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
