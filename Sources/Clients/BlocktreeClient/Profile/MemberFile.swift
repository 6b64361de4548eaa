// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
private import Glibc

/// The content of `members.json` in a profile. All clients share the format; `Sources/Clients/README.md` describes it.
struct MemberFile: Codable, Equatable, Sendable {
  struct Member: Codable, Hashable, Sendable {
    var path: String
    var address: String
  }

  static let name: String = "members.json"
  /// The limit for each of `members`, `silent` and `preferred`.
  static let countMax: Int = 64

  /// The sorted addresses in `profile.json` when this was learned, or its DNS name if it had no address.
  var origin: [String]
  /// The addresses that `profile.json` lacks.
  var members: [Member] = []
  /// The Unix time at which each address last made a client wait in vain.
  var silent: [String: Int64] = [:]
  /// The paths of full nodes that a gateway has named in its own directory. Nil if there are none.
  var preferred: [String]?

  /// The content, and the Unix time of its last check. Nil if the file is missing or damaged.
  static func read(in directory: String) -> (content: MemberFile, checked: Int64)? {
    let path = "\(directory)/\(Self.name)"
    var status = stat()
    guard stat(path, &status) == 0, let text = try? PrivateFiles.readText(path),
      let content = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)),
      max(content.members.count, content.silent.count, content.preferred?.count ?? 0) <= Self.countMax
    else { return nil }
    return (content, Int64(status.st_mtim.tv_sec))
  }

  /// Also checks the mode, which would not stop root.
  static func isWritable(in directory: String) -> Bool {
    var status = stat()
    return stat(directory, &status) == 0 && status.st_mode & S_IWUSR != 0 && access(directory, W_OK) == 0
  }

  /// Replaces the file in one step. If the content is the same, only sets the file's time, without a sync.
  func save(in directory: String) throws {
    let path = "\(directory)/\(Self.name)"
    if Self.read(in: directory)?.content == self, utimes(path, nil) == 0 { return }
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    try PrivateFiles.write(String(decoding: try encoder.encode(self), as: UTF8.self) + "\n", to: path)
  }
}
