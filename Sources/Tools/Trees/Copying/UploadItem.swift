// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// A file or directory that is being uploaded.
struct UploadItem: Sendable {
  let pair: UploadCopy.Pair
  let description: LocalFile.Description
  var hasExtendedAttributes: Bool = false
  /// Whether the destination has this file or link already.
  var isUnchanged: Bool = false
  /// The permissions of a local directory that its existing copy must not get.
  var withheldPermissions: UInt16 = 0
  /// The result of creating the directory together with its siblings; nil if that was not tried.
  var creation: Result<(info: FileInfo, isNew: Bool), any Error>?

  var isSmallFile: Bool {
    self.description.kind == .file && !self.description.isSparse
      && self.description.size <= CopyLimits.smallFileByteCountMax
  }
  var remote: RemotePath { self.pair.remote }
  var local: String { self.pair.local }
  var present: FileInfo? { self.pair.present?.info }
  var hasPresentMode: Bool { self.present?.mode == self.description.mode }
  var isPresentDirectory: Bool { self.description.kind == .directory && self.present?.type == .directory }

  /// Whether copying the item changes its directory's entry.
  var needsEntry: Bool { !self.isUnchanged && !self.isPresentDirectory && self.description.kind != .other }
  var nameState: HardLinkPlan.Name<FileID> {
    self.present.map { self.isUnchanged ? .matching($0.id) : .different } ?? .missing
  }

  /// Whether the file is read-only and has further names. Adding a name needs permission to write the file.
  var isLinkedReadOnly: Bool { self.description.linkCount > 1 && self.description.mode.rawValue & 0o200 == 0 }

  var isDirectoryError: CommandFailure { CommandFailure("\(self.local): this is a directory; use -r to copy it") }
  var changedError: CommandFailure {
    CommandFailure("\(self.local): the file changed while it was being read; copy it again")
  }
}

extension CopyProgress {
  func skip(_ item: UploadItem) {
    self.skip(fileCount: 1, byteCount: item.description.kind == .file ? item.description.size : 0)
  }
}
