// SPDX-License-Identifier: Apache-2.0

/// The table of other programs' commands and file names that Blocktree treats specially.
///
/// A name is weak evidence, and no table is complete. So a new entry may only make the system wait longer, keep more,
/// or give less access. It must never be the reason why data is deleted or becomes readable.
package enum KnownNames {
  // MARK: Commands

  package enum CommandRole: Sendable {
    /// Removes its source after `close`, so `close` must wait. The source can be outside of the mount.
    case mover
    /// Is often followed by a removal of its source, so it must see current listings.
    case copier
    /// Calls `syncfs`, which Linux does not pass to a mount. So opening its argument must wait for all writes.
    case flusher
    /// Empties a file without writing it again, so it needs no free space for the former content.
    case emptier
  }

  /// - Parameter arguments: called only if the name does not decide. Returns nil if they are unknown.
  package static func role(ofCommand name: String, arguments: () -> [String]?) -> CommandRole? {
    func mayHave(_ isMeant: (String) -> Bool) -> Bool { arguments()?.contains(where: isMeant) ?? true }
    switch name {
    case "mv": return .mover
    case "tar" where mayHave({ $0.hasPrefix("--rem") }): return .mover
    case "rsync" where mayHave({ $0.hasPrefix("--remove-s") }): return .mover
    case "rclone" where mayHave({ $0 == "move" || $0 == "moveto" }): return .mover
    case "zip" where mayHave({ $0.hasPrefix("-") && $0.contains("m") }): return .mover
    case "zstd" where mayHave({ $0 == "--rm" }): return .mover
    case "cp": return .copier
    case "sync" where mayHave({ $0 == "-f" || $0.hasPrefix("--f") }): return .flusher
    case "truncate": return .emptier
    default: return nil
    }
  }

  /// The start of rclone's user agent. WebDAV refuses more of its removals than of other clients'.
  package static let rcloneUserAgent: String = "rclone/"

  // MARK: Files

  package enum FileRole: Sendable {
    /// The next version of a document, under a name that does not tell which. It is private beside a private document.
    case draft
    /// A document that a draft may replace.
    case document
    /// A name that Word numbers, and reuses for the drafts and backups of any document.
    case numbered
    /// Shows that a document is open. Its removal is not the one that a user wants to undo.
    case documentLock
    /// Finder's attributes. They are sorted last, and are not pictures, whatever their suffix.
    case finderData
    /// Created by operating systems on any disk. A backup folder may contain it.
    case systemData
  }

  private enum Pattern {
    case exact(String)
    case prefix(String)
    /// In lower case. It matches any case.
    case suffix(String)
    /// The start of the part after the last dot, in lower case. It matches any case.
    case type(String)
    /// Eight hexadecimal digits in upper case, as Excel uses.
    case hexNumber
  }

  private static func patterns(of role: FileRole) -> [Pattern] {
    switch role {
    case .draft: [.suffix(".tmp"), .prefix(".~WRD"), .prefix(".goutputstream-"), .hexNumber]
    case .document:
      [.type("do"), .type("xl"), .type("pp"), .type("pot"), .type("od"), .type("rtf"), .type("csv"), .type("txt")]
    case .numbered: [.prefix("~WR"), .prefix(".~WR")]
    case .documentLock: [.prefix("~$"), .prefix(".~lock.")]
    case .finderData: [.prefix("._"), .exact(".DS_Store")]
    case .systemData:
      [
        .prefix("._"), .exact(".DS_Store"), .exact(".Spotlight-V100"), .exact(".Trashes"), .exact(".fseventsd"),
        .exact("lost+found"), .exact("System Volume Information"), .exact("$RECYCLE.BIN"), .exact("Thumbs.db"),
        .exact("desktop.ini"),
      ]
    }
  }

  /// Marks SQLite's shared memory, which only one mount at a time may lock.
  package static let sharedMemorySuffix: String = "-shm"

  // These three kinds of names tell their document. They pass links on, so they must not grow: see `Continuation`.

  private static let temporarySuffixes: [String] = [
    ".tmp", ".temp", ".part", ".partial", ".new", ".bak", ".swp", "#", "~",
  ]
  /// macOS appends this and random characters.
  private static let macOSMarker: String = ".sb-"
  /// `rclone bisync` adds this and a number to the version that loses a conflict.
  private static let conflictMarker: String = "conflict"

  // MARK: Matching

  package static func name(_ name: String, is role: FileRole) -> Bool {
    self.patterns(of: role).contains { self.matches(name, $0) }
  }

  /// The names of the files that a temporary file may replace, such as `keys.kdbx` for `keys.kdbx.tmp`.
  package static func originalNames(ofTemporary name: String) -> [String] {
    guard let stem = self.stem(ofTemporary: name) else { return [] }
    let bare: Substring = stem.drop { ".~#".contains($0) }
    return bare.isEmpty ? [] : (bare == stem ? [stem] : [stem, bare]).map(String.init)
  }

  /// Whether programs give this name to the previous or next version of a document. A user may have chosen any other.
  package static func isWorkingName(_ name: String, of document: String) -> Bool {
    if self.stem(ofTemporary: name) != nil || self.document(ofConflictCopy: name) == document { return true }
    if self.name(name, is: .numbered) { return true }
    // Without a letter, Excel's number can also be a date.
    return self.matches(name, .hexNumber) && (self.matches(document, .type("xl")) || name.contains { $0.isLetter })
  }

  /// The document that macOS saves through a file or folder, such as `a.rtf` for `a.rtf.sb-1f-Ab`.
  package static func document(ofMacOSTemporary name: String) -> Substring? {
    name.lastIndex(of: ".").flatMap { name[$0...].hasPrefix(Self.macOSMarker) ? name[..<$0] : nil }
  }

  /// The document of which a file is a conflicting version, such as `a.txt` for `a.conflict1.txt`.
  package static func document(ofConflictCopy name: String) -> String? {
    var parts: [Substring] = name.split(separator: ".", omittingEmptySubsequences: false)
    let index: Int? = parts.dropFirst().lastIndex { (part: Substring) -> Bool in
      part.hasPrefix(Self.conflictMarker) && UInt(part.dropFirst(Self.conflictMarker.count)) != nil
    }
    guard let index else { return nil }
    parts.remove(at: index)
    return parts.allSatisfy(\.isEmpty) ? nil : parts.joined(separator: ".")
  }

  private static func stem(ofTemporary name: String) -> Substring? {
    if let suffix = Self.temporarySuffixes.first(where: { self.matches(name, .suffix($0)) }) {
      return name.dropLast(suffix.count)
    }
    return self.document(ofMacOSTemporary: name)
  }

  private static func matches(_ name: String, _ pattern: Pattern) -> Bool {
    switch pattern {
    case .exact(let text): name == text
    case .prefix(let text): name.utf8.starts(with: text.utf8)
    case .suffix(let text): name.suffix(text.count).lowercased() == text
    case .type(let text): name.lastIndex(of: ".").map { name[$0...].dropFirst().lowercased().hasPrefix(text) } ?? false
    case .hexNumber: name.utf8.count == 8 && name.allSatisfy { $0.isHexDigit && !$0.isLowercase }
    }
  }
}
