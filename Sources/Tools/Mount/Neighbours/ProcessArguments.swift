// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// The paths in the arguments of a running program, from `/proc`; see proc_pid_cmdline(5).
package struct ProcessArguments: Sendable {
  /// Absolute, without `.` and `..`; symbolic links are not followed. Includes arguments that are not paths.
  package let paths: [String]

  private static let byteCountMax = 2 << 20

  /// - Parameters:
  ///   - words: the arguments, without the program's own name.
  ///   - directory: the working directory of the program.
  package init(_ words: [String], in directory: String) {
    self.paths = words.compactMap { word in
      var word = word[...]
      // `--target-directory=photos`
      if word.hasPrefix("-") {
        guard let equals = word.firstIndex(of: "=") else { return nil }
        word = word[word.index(after: equals)...]
      }
      guard !word.isEmpty else { return nil }
      var names: [Substring] = []
      // Split bytes: a name can begin with a combining accent.
      let slash = UInt8(ascii: "/")
      let path = word.utf8.first == slash ? String(word) : "\(directory)/\(word)"
      for name in path.utf8.split(separator: slash).map({ Substring($0) }) where name != "." {
        if name == ".." { _ = names.popLast() } else { names.append(name) }
      }
      return "/" + names.joined(separator: "/")
    }
  }

  /// Nil if the program has ended, or if this process may not read its arguments.
  ///
  /// - Parameter process: the id of the process or of one of its threads.
  package init?(of process: UInt32) {
    guard process > 0, let directory = Self.readLink("/proc/\(process)/cwd") else { return nil }
    let file = open("/proc/\(process)/cmdline", O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    var bytes: [UInt8] = []
    var part = [UInt8](repeating: 0, count: 64 << 10)
    while bytes.count < Self.byteCountMax {
      let count = read(file, &part, part.count)
      guard count > 0 else { break }
      bytes += part[..<count]
    }
    let words = bytes.split(separator: 0, omittingEmptySubsequences: false).dropFirst()
    self.init(words.map { String(decoding: $0, as: UTF8.self) }, in: directory)
  }

  /// The target of a symbolic link; nil if it cannot be read.
  static func readLink(_ path: String) -> String? {
    var characters = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count = readlink(path, &characters, characters.count)
    guard count > 0 else { return nil }
    return String(decoding: characters.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
