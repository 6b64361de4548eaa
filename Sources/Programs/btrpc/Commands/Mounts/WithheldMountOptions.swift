// SPDX-License-Identifier: Apache-2.0

private import Glibc

/// Finds `suid` and `dev` in the command line and the fstab of mount(8).
///
/// They are its defaults, so it does not pass them to a helper. Here they are off unless the user has asked for them,
/// and stay off in case of doubt.
package struct WithheldMountOptions: Sendable {
  private static let names: [String] = ["suid", "dev"]
  /// Passes the result on when this program starts itself again.
  private static let environmentVariable: String = "BLOCKTREE_MOUNT_WITHHELD_OPTIONS"
  private static let fileByteCountMax: Int = 1 << 20
  /// Options of mount(8) without a value that do not affect how it uses the fstab.
  private static let flags: Set<Substring> = Set(
    """
    a c f F l n r s v w all no-canonicalize fake fork show-labels no-mtab read-only verbose rw read-write m mkdir \
    onlyonce
    """.split(separator: " "))

  private var commandOptions: [String] = []
  /// The fstab from which mount(8) has taken options; nil for none, or if that is unknown.
  package private(set) var fstabPath: String?

  /// - Parameter words: the arguments of mount(8), without its name.
  package init(_ words: [String], defaultFstab: String) {
    var (rest, fstabs, placeCount, isUnderstood) = (words[...], [String](), 0, true)
    while let word = rest.popFirst() {
      if word == "--" { break }
      guard word.hasPrefix("-") else {
        placeCount += 1
        continue
      }
      let isLong = word.hasPrefix("--")
      let text = isLong ? word.dropFirst(2) : word.dropFirst().drop { Self.flags.contains("\($0)") }
      let name = isLong ? text.prefix { $0 != "=" } : text.prefix(1)
      if name.isEmpty || Self.flags.contains(name) { continue }
      func value() -> String {
        name == text ? rest.popFirst() ?? "" : String(text.dropFirst(name.count + (isLong ? 1 : 0)))
      }
      switch name {
      case "o", "options": self.commandOptions += FstabMount.splitAtUnquotedCommas(value())
      case "T", "fstab": fstabs.append(value())
      case "t", "types", "O", "test-opts": _ = value()
      case "source", "target": (_, placeCount) = (value(), placeCount + 1)
      default: isUnderstood = false
      }
    }
    // With both a source and a folder, mount(8) reads no fstab.
    if isUnderstood, placeCount + rest.count < 2, fstabs.count < 2 { self.fstabPath = fstabs.first ?? defaultFstab }
  }

  /// The options that the user has written. If several lines have the folder, all of them must have an option.
  package func options(fstab: String, isFolder: (String) -> Bool) -> [String] {
    let lines = fstab.split(separator: "\n").compactMap { line -> [String]? in
      let fields = line.split { $0 == " " || $0 == "\t" }
      guard fields.count >= 3, !fields[0].hasPrefix("#"), fields[2] == "blocktree", isFolder(Self.unescape(fields[1]))
      else { return nil }
      return fields.count > 3 ? FstabMount.splitAtUnquotedCommas(Self.unescape(fields[3])) : []
    }
    return Self.names.filter { name in
      self.commandOptions.contains(name) || !lines.isEmpty && lines.allSatisfy { $0.contains(name) }
    }
  }

  private static func unescape(_ field: Substring) -> String {
    [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")].reduce(String(field)) {
      $0.replacing($1.0, with: $1.1)
    }
  }

  /// The options for a folder, if mount(8) has started this program.
  static func find(for folder: String) -> [String] {
    if let inherited = getenv(self.environmentVariable) {
      return self.names.filter(FstabMount.splitAtUnquotedCommas(String(cString: inherited)).contains)
    }
    let parent = "/proc/\(getppid())"
    guard self.text(of: parent + "/comm") == "mount\n", let command = self.text(of: parent + "/cmdline") else {
      return []
    }
    let call = WithheldMountOptions(
      command.split(separator: "\0", omittingEmptySubsequences: false).dropFirst().dropLast().map(String.init),
      defaultFstab: getenv("LIBMOUNT_FSTAB").map { String(cString: $0) } ?? "/etc/fstab")
    let found = call.options(fstab: call.fstabPath.flatMap(self.text) ?? "") { path in
      guard path != folder, let resolved = realpath(path, nil) else { return path == folder }
      defer { free(resolved) }
      return String(cString: resolved) == folder
    }
    setenv(self.environmentVariable, found.joined(separator: ","), 1)
    return found
  }

  /// Nil if the file cannot be read, or is too large.
  private static func text(of path: String) -> String? {
    guard let file = fopen(path, "re") else { return nil }
    defer { fclose(file) }
    var bytes = [UInt8](repeating: 0, count: self.fileByteCountMax)
    let count = fread(&bytes, 1, bytes.count, file)
    return feof(file) == 0 ? nil : String(decoding: bytes[..<count], as: UTF8.self)
  }
}
