// SPDX-License-Identifier: Apache-2.0

internal import Inodes
private import Support
package import Trust

/// The access rules that a saved file takes over from its former version, in mounted folders and through WebDAV.
package struct InheritedAccess: Sendable {
  package let former: FileInfo
  private let inheritance: ReplacedFileInheritance

  package init(from former: FileInfo, _ inheritance: ReplacedFileInheritance) {
    (self.former, self.inheritance) = (former, inheritance)
  }

  /// The rules for a temporary file or a conflicting version: those of its document. Nil for other names, and if
  /// everyone may read the document.
  ///
  /// - Parameter sibling: describes a name in the same directory.
  package static func forTemporaryFile(
    named name: String, sibling: (String) async throws -> FileInfo?
  ) async rethrows -> InheritedAccess? {
    let conflicting: [String] = KnownNames.document(ofConflictCopy: name).map { [$0] } ?? []
    for original in conflicting + KnownNames.originalNames(ofTemporary: name) {
      if let info = try await sibling(original), info.type == .file, info.initialCopyMode.rawValue & 0o004 == 0 {
        return InheritedAccess(from: info, .all)
      }
    }
    return nil
  }

  /// The changes for a file that has rules of its own; nil if nothing changes.
  package func changes(for info: FileInfo) -> AttributeChanges? {
    info.changesFromReplacedFile(replacing: self.former, inheriting: self.inheritance)
  }

  /// The changes for a file that was created with the former one's `initialCopyMode`; nil if nothing changes.
  package func changes(completing info: FileInfo) -> AttributeChanges? {
    var kept: CopiedAttributes = CopiedAttributes(self.former)
    (kept.access, kept.modified, kept.unix) = (self.former.accessList(inheritedBy: info), info.modified, nil)
    if !info.owner.utf8.elementsEqual(self.former.owner.utf8) { kept.mode = kept.mode.withoutEffectiveSetID }
    // Keep the file writable: a client locks a new file first, and then writes it.
    kept.mode = FileMode(rawValue: kept.mode.rawValue | 0o200)
    // The path of a deleted file may belong to another one now.
    return info.linkCount > 0 && kept.areMissing(from: info) ? kept.changes : nil
  }

  /// Gives a file the rules before it gets its name, so that it is never more open there than the former version.
  /// After a failure, the file gets its own rules back.
  package func apply<Result>(
    to info: FileInfo, with set: @escaping @Sendable (AttributeChanges) async throws -> Void,
    before naming: () async throws -> Result
  ) async throws -> Result {
    guard let changes = self.changes(for: info) else { return try await naming() }
    do {
      try await set(changes)
      return try await naming()
    } catch {
      let own: AttributeChanges = AttributeChanges(mode: info.mode, group: info.group, access: info.access)
      // A separate task also runs if this one was cancelled.
      _ = await Task { try await set(own) }.result
      throw error
    }
  }
}
