// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Office writes the next version of a document under a random name, which does not tell the document.
enum OfficeDraft {
  /// Whether a new file may be the next version of a document that not everyone may read.
  static func mayBePrivate(_ path: WebPath, _ client: Client) async throws -> Bool {
    guard KnownNames.name(path.name ?? "", is: .draft), let folder = path.parent?.text else { return false }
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
    entry.type == .file && KnownNames.name(entry.name, is: .document)
  }
}
