// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import Foundation
internal import Support
internal import Web
internal import Trust

/// The password for file managers, stored in a file.
enum WebDAVPassword {
  private static let byteCounts = 16...256

  static func loadOrCreate(in path: String) throws -> String {
    func readFailure() -> CommandFailure {
      CommandFailure("\(path): cannot be read: \(String(cString: strerror(errno)))")
    }
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else {
      guard errno == ENOENT else { throw readFailure() }
      let password = Secret.password()
      try DurableFile<CommandFailure>.write(Array((password + "\n").utf8), to: path, replaces: false)
      return password
    }
    defer { close(file) }
    let mode = try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
    guard let mode, mode & 0o077 == 0 else {
      throw CommandFailure("\(path): other users can read this file; run chmod 600 \(ShellWord.quoted(path))")
    }
    var bytes = [UInt8](repeating: 0, count: 4 << 10)
    let count = read(file, &bytes, bytes.count)
    guard count >= 0 else { throw readFailure() }
    let line = SavedText.normalized(Array(bytes.prefix(count))).prefix { $0 != UInt8(ascii: "\n") }
    guard Self.byteCounts.contains(line.count), let password = String(validating: line, as: UTF8.self) else {
      throw CommandFailure(
        "\(path): the first line must be a password of \(Self.byteCounts.lowerBound) to \(Self.byteCounts.upperBound) "
          + "bytes"
      )
    }
    return password
  }
}
