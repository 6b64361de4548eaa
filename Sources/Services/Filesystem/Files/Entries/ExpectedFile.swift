// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Inodes

/// The file that a write is expected to replace, or a removal to remove, as the caller last read it. It is checked
/// against the same record that the commit depends on, so only one of several concurrent changes succeeds.
package struct ExpectedFile: Hashable, Sendable {
  /// The file's id and version; nil to accept any existing file.
  private let requiredFileVersion: FileVersion?
  /// The text of its content token; nil to accept any.
  private var requiredToken: String?

  private struct FileVersion: Hashable {
    var fileID: FileID
    var version: Version
  }

  package static let any = ExpectedFile(known: nil)

  private init(known: FileVersion?) { self.requiredFileVersion = known }

  package init(_ fileID: FileID, at version: Version) {
    self.init(known: FileVersion(fileID: fileID, version: version))
  }

  /// Also requires a content token, unless `token` is empty.
  package func requiring(token: String) throws(FilesystemError) -> ExpectedFile {
    guard token.utf8.count <= ContentToken.textByteCountMax else {
      throw .tooLarge("content_token", limit: ContentToken.textByteCountMax, found: token.utf8.count)
    }
    var expected: ExpectedFile = self
    expected.requiredToken = token.isEmpty ? nil : token
    return expected
  }

  /// Throws `fileChanged` unless this is the expected file, and the parts that matter are unchanged.
  ///
  /// - Parameters:
  ///   - stored: the file's committed record, if it has one.
  ///   - lastChange: the version that last changed a part that matters, perhaps in the edit that is being made. Other
  ///     parts may have changed since.
  func requireUnchanged(_ file: FileID, stored: InodeRecord?, lastChange: Version) throws(FilesystemError) {
    let version: Version = stored?.version ?? .absent
    if let requiredToken {
      guard stored?.contentToken.description == requiredToken, lastChange <= version else { throw .fileChanged }
    }
    guard let requiredFileVersion else { return }
    guard file == requiredFileVersion.fileID, lastChange <= requiredFileVersion.version,
      requiredFileVersion.version <= version
    else { throw .fileChanged }
  }
}

extension Blocktree_V1_WriteHeader {
  /// Whether an existing file is an error.
  var mustBeNew: Bool { self.writeMode == .create || self.replaced.isAbsent }

  /// The file that the write must replace; nil for any file or none.
  var expectedFile: ExpectedFile? {
    get throws(FilesystemError) {
      let hasCondition: Bool = self.hasReplaced || !self.replacedToken.isEmpty
      let isCopy: Bool = self.writeMode == .copy
      switch self.writeMode {
      case .copy: break
      case .replaceUnchanged:
        guard hasCondition else { throw .invalidWrite(.missingToken) }
      case .unspecified, .replace:
        if self.hasReplaced, self.replacedToken.isEmpty { throw .invalid(field: "replaced") }
      case .create, .append, .atOffset, .enlarge, .UNRECOGNIZED:
        guard self.replacedToken.isEmpty else { throw .invalidWrite(.strayToken) }
        if self.hasReplaced { throw .invalid(field: "replaced") }
      }
      guard hasCondition else { return nil }
      if self.replaced.isAbsent {
        guard isCopy, !self.replaced.hasFileID, self.replacedToken.isEmpty else { throw .invalid(field: "replaced") }
        return nil
      }
      guard self.replaced.hasFileID else { return try ExpectedFile.any.requiring(token: self.replacedToken) }
      guard let file = try? FileID(self.replaced.fileID) else { throw .invalid(field: "replaced") }
      return try ExpectedFile(file, at: Version(self.replaced.version)).requiring(token: self.replacedToken)
    }
  }
}

extension Blocktree_V1_RemoveRequest {
  /// The file that a removal of the kind `unchanged` expects.
  var expectedFile: ExpectedFile {
    get throws(FilesystemError) {
      let token: String = self.expected.contentToken
      if !token.isEmpty, !self.expected.hasFileID, self.expected.version == 0 {
        return try ExpectedFile.any.requiring(token: token)
      }
      guard let file = try? FileID(self.expected.fileID) else { throw .invalid(field: "expected") }
      return try ExpectedFile(file, at: Version(self.expected.version)).requiring(token: token)
    }
  }
}
