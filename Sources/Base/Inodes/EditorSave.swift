// SPDX-License-Identifier: Apache-2.0

/// The names and pauses by which a save of an editor is recognized, for versions, links and inherited access.
///
/// Editors rarely overwrite a file. They write a temporary file and rename it, or rename the old file aside first.
package enum EditorSave {
  /// The longest pause within a save.
  private static let pauseMax: Duration = .seconds(60)
  /// How long any new file inherits the access rules of the file that had its name. Windows uses the same time.
  package static let accessWindow: Duration = .seconds(15)

  /// Marks a backup that some editors never remove.
  package static let backupSuffix: String = "~"
  private static let temporarySuffixes: [String] = [
    ".tmp", ".temp", ".part", ".partial", ".new", ".bak", ".swp", "#", Self.backupSuffix,
  ]
  /// macOS appends this and random characters.
  private static let macOSMarker: String = ".sb-"
  /// `rclone bisync` adds this and a number to the version that loses a conflict.
  private static let conflictMarker: String = "conflict"

  /// Whether two times, in nanoseconds, can belong to one save.
  package static func areClose(_ one: Int64, _ other: Int64) -> Bool {
    abs(Int128(one) - Int128(other)) * 1_000_000_000 <= Self.pauseMax.attoseconds
  }

  package static func isTemporary(_ name: String) -> Bool { self.stem(ofTemporary: name) != nil }

  /// The names of the files that a temporary file may replace, such as `keys.kdbx` for `keys.kdbx.tmp`.
  package static func originalNames(ofTemporary name: String) -> [String] {
    guard let stem = self.stem(ofTemporary: name) else { return [] }
    let bare: Substring = stem.drop { ".~#".contains($0) }
    return bare.isEmpty ? [] : (bare == stem ? [stem] : [stem, bare]).map(String.init)
  }

  /// Whether programs give this name to the former or next version of a document. A person may have chosen any other.
  package static func isWorkingName(_ name: String, of document: String) -> Bool {
    if self.isTemporary(name) || self.document(ofConflictCopy: name) == document { return true }
    if name.hasPrefix("~WR") || name.hasPrefix(".~WR") { return true }
    // Excel uses hexadecimal numbers. Without a letter, the name can also be a date.
    guard name.count == 8, name.allSatisfy({ $0.isHexDigit && !$0.isLowercase }) else { return false }
    let suffix: String = document.split(separator: ".").last?.lowercased() ?? ""
    return suffix.hasPrefix("xl") || name.contains { $0.isLetter }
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
    if let suffix = Self.temporarySuffixes.first(where: { name.suffix($0.count).lowercased() == $0 }) {
      return name.dropLast(suffix.count)
    }
    return self.document(ofMacOSTemporary: name)
  }
}
