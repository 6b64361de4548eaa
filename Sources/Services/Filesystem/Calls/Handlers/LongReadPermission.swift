// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

/// Checks regularly that the caller of a long read may still read the file.
struct LongReadPermission: Sendable {
  /// Nanoseconds between checks.
  private static let interval: Int64 = 2_000_000_000

  private let handler: FilesystemServiceHandler
  private let request: Blocktree_V1_ReadRequest
  private let caller: CallerIdentity
  private var lastCheck: Int64

  init(
    _ handler: FilesystemServiceHandler, _ request: Blocktree_V1_ReadRequest, _ caller: CallerIdentity, checkedAt: Int64
  ) {
    (self.handler, self.request, self.caller, self.lastCheck) = (handler, request, caller, checkedAt)
  }

  mutating func checkIfDue(_ reader: FileReader) async throws(FilesystemError) {
    let core: Filesystem = self.handler.filesystem
    guard core.now() - self.lastCheck >= Self.interval else { return }
    try await core.role.confirmingReads { () async throws(FilesystemError) in
      try await self.requireReadable(reader.info.fileID)
      try await reader.requireSharePermission(in: core)
    }
    self.lastCheck = core.now()
  }

  /// Other errors do not stop the transfer: the version stays available even if the file was removed or cannot be
  /// looked up now.
  private func requireReadable(_ file: FileID) async throws(FilesystemError) {
    do throws(FilesystemError) {
      if self.request.openFile.isEmpty {
        let found = try await self.handler.parts.handles.file(FileReference(self.request), for: self.caller)
        guard found.inode.fileID != file || found.permitted.contains(.read) else { throw .permissionDenied }
      } else {
        _ = try await self.handler.reader(self.request, self.caller)
      }
    } catch {
      if case .permissionDenied = error { throw error }
    }
  }
}
