// SPDX-License-Identifier: Apache-2.0

package import Trees
internal import BlocktreeClient
private import Glibc
package import Trust

/// Maps principals to local users, as owners of the files in a mounted folder.
///
/// Each line has the path of a principal, and the name or number of a local user: `/people/bob bob`. Empty lines and
/// lines that begin with `#` are ignored.
package struct OwnersFile: Sendable {
  private static let byteCountMax = 1 << 20

  /// User numbers by the paths of principals.
  package private(set) var users: [TreePath: UInt32] = [:]

  init(contentsOf path: String) throws {
    guard let text = try LocalFile.readWholeIfSmall(path, limit: Self.byteCountMax, followsLink: true) else {
      throw CommandFailure("\(path): a file of owners can have at most \(Self.byteCountMax >> 20) MiB")
    }
    try self.init(parsing: text, path) { getpwnam($0)?.pointee.pw_uid }
  }

  /// - Parameters:
  ///   - name: the file's name, for errors.
  ///   - number: finds the number of a user by name.
  package init(parsing text: [UInt8], _ name: String, number: (String) -> UInt32?) throws(CommandFailure) {
    let lines: [ArraySlice<UInt8>] = SavedText.normalized(text).split(
      separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    for (index, line) in lines.enumerated() {
      // Split at the last space: a path may contain spaces, and a user name cannot.
      let words = line.split(whereSeparator: Self.isSpace)
      guard let first = words.first, let last = words.last, first.first != UInt8(ascii: "#") else { continue }
      let place = "\(name), line \(index + 1)"
      guard let end = words.dropLast().last?.endIndex,
        let path = try? TreePath(parsing: LocalNameEncoding.stored(line[first.startIndex..<end]))
      else { throw CommandFailure("\(place): expected a path and a user, such as '/people/bob bob'") }
      let user = String(decoding: last, as: UTF8.self)
      // The system reserves the largest number, which means "no user".
      guard let number = UInt32(user) ?? number(user), number != .max else {
        throw CommandFailure("\(place): this machine has no user \(user)")
      }
      guard self.users.updateValue(number, forKey: path) == nil else {
        throw CommandFailure("\(place): \(path) is listed twice")
      }
    }
  }

  private static func isSpace(_ byte: UInt8) -> Bool { [0x20, 0x09].contains(byte) }
}
