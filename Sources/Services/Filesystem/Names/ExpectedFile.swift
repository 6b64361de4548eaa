// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Inodes
private import Sectors

/// The file that a write is expected to replace, or a removal to remove, as the caller last read it. It is checked
/// against the same record that the commit depends on, so only one of several concurrent changes succeeds.
package struct ExpectedFile: Hashable, Sendable {
  /// The file's id and version; nil to accept any existing file.
  private let requiredFileVersion: FileVersion?

  private struct FileVersion: Hashable {
    var fileID: FileID
    var version: Version
  }

  package static let any = ExpectedFile(known: nil)

  private init(known: FileVersion?) { self.requiredFileVersion = known }

  package init(_ fileID: FileID, at version: Version) {
    self.init(known: FileVersion(fileID: fileID, version: version))
  }

  /// Throws `fileChanged` unless this is the expected file, and the parts that matter are unchanged.
  ///
  /// - Parameters:
  ///   - version: the version of the file's record.
  ///   - lastChange: the version that last changed a part that matters. Other parts may have changed since.
  func requireUnchanged(_ file: FileID, at version: Version, lastChange: Version) throws(FilesystemError) {
    guard let requiredFileVersion else { return }
    guard file == requiredFileVersion.fileID, lastChange <= requiredFileVersion.version,
      requiredFileVersion.version <= version
    else { throw .fileChanged }
  }
}

extension Blocktree_V1_WriteHeader {
  /// The file that the write must replace; nil for any file or none.
  var expectedFile: ExpectedFile? {
    get throws(FilesystemError) {
      guard self.hasReplaced == (self.writeMode == .replaceUnchanged) else { throw .invalid(field: "replaced") }
      guard self.hasReplaced else { return nil }
      guard self.replaced.hasFileID else { return .any }
      do { return ExpectedFile(try FileID(self.replaced.fileID), at: Version(self.replaced.version)) } catch {
        throw .invalid(field: "replaced")
      }
    }
  }
}

extension Blocktree_V1_RemoveRequest {
  /// The file that a removal of the kind `unchanged` expects.
  var expectedFile: ExpectedFile {
    get throws(FilesystemError) {
      do { return ExpectedFile(try FileID(self.expected.fileID), at: Version(self.expected.version)) } catch {
        throw .invalid(field: "expected")
      }
    }
  }
}
