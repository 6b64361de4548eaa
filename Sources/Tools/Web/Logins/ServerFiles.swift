// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Support
package import Trees

/// The small local files of a server. All functions block the thread.
enum ServerFiles {
  typealias Durable = DurableFile<CommandFailure>

  private static let byteCountMax: Int = 1 << 20

  static func read(_ path: String) throws -> [UInt8] {
    // Open without blocking, because opening a pipe would wait for a writer.
    let file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard file >= 0 else { throw CommandFailure.systemError("open", path) }
    defer { close(file) }
    guard let bytes = try Durable.readAll(file, path, limit: Self.byteCountMax) else {
      throw CommandFailure("\(path): this is too large; the limit is 1 MiB")
    }
    return bytes
  }

  static func readText(_ path: String) throws -> String { String(decoding: try Self.read(path), as: UTF8.self) }

  /// Writes a file that other users of the machine may read.
  static func publish(_ text: String, at path: String) throws {
    try Durable.write(Array(text.utf8), to: path)
    guard chmod(path, 0o644) == 0 else { throw CommandFailure.systemError("chmod", path) }
  }

  /// Creates a private directory and its parents, unless they exist.
  static func makeDirectories(_ path: String) throws {
    var status = stat()
    if stat(path, &status) == 0 { return }
    let parent = Durable.split(path).parent
    if parent != path { try Self.makeDirectories(parent) }
    guard mkdir(path, 0o700) == 0 || errno == EEXIST else { throw CommandFailure.systemError("mkdir", path) }
    try Durable.synchronize(directory: parent)
  }
}

extension CommandFailure: SystemCallFailure {
  package static func systemError(_ call: String, _ path: String) -> CommandFailure {
    let reason = String(cString: strerror(errno))
    return CommandFailure("\(path): \(call) failed: \(reason)")
  }
}
