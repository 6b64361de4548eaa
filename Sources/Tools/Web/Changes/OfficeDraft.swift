// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Office writes the next version of a document under a random name, which does not tell the document.
enum OfficeDraft {
  private static let documentExtensionPrefixes: [String] = ["do", "xl", "pp", "pot", "od", "rtf", "csv", "txt"]

  /// Matches names such as Word's `~WRD0001.tmp`, and Excel's `5F3A1000`.
  static func isName(_ name: String) -> Bool {
    name.lowercased().hasSuffix(".tmp") || name.hasPrefix(".~WRD")
      || name.count == 8 && name.allSatisfy { $0.isHexDigit && !$0.isLowercase }
  }

  static func isNumberedByWord(_ name: String) -> Bool { name.hasPrefix("~WR") || name.hasPrefix(".~WR") }

  /// Whether a new file may be the next version of a document that not everyone may read.
  static func mayBePrivate(_ path: WebPath, _ client: Client) async throws -> Bool {
    guard self.isName(path.name ?? ""), let folder = path.parent?.text else { return false }
    do {
      // Names are cheaper to list, which matters in a folder with thousands of numbered files.
      guard try await client.stat(folder).sharePermission == nil,
        try await client.list(folder).contains(where: { Self.isDocument($0) })
      else { return false }
      for try await entry in client.list(folder, includesInfo: true) where self.isDocument(entry) {
        guard let info = entry.info, info.initialCopyMode.rawValue & 0o004 != 0 else { return true }
      }
      return false
    } catch let error where LookupFailure(error) == .closed {
      return true
    }
  }

  private static func isDocument(_ entry: DirectoryEntry) -> Bool {
    guard entry.type == .file, let dot = entry.name.lastIndex(of: ".") else { return false }
    let suffix: String = entry.name[dot...].dropFirst().lowercased()
    return self.documentExtensionPrefixes.contains { suffix.hasPrefix($0) }
  }
}
