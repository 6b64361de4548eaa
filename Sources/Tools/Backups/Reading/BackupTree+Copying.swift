// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import FoundationEssentials
internal import Inodes
package import Trust

extension BackupTree {
  /// Copies a file to this machine. `options` says how to write it to its destination.
  ///
  /// - Parameter progress: called with the number of bytes copied so far. Must not block.
  package func download(
    _ path: TreePath, toFile destination: String, _ options: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> BlocktreeClient.FileInfo {
    let found = try await self.findFile(path)
    return try await self.copy(found, to: DownloadTarget.at(destination, options), progress)
  }

  /// Copies a file to an open descriptor, which the caller still owns.
  package func download(_ path: TreePath, toDescriptor descriptor: Int32) async throws -> BlocktreeClient.FileInfo {
    try await self.copy(self.findFile(path), to: .descriptor(descriptor), nil)
  }

  /// The first bytes of a file, at most 1 MiB.
  package func readBytes(_ path: TreePath, count: Int) async throws -> FileBytes {
    let found: FoundFile = try await self.findFile(path)
    let info: BlocktreeClient.FileInfo = BlocktreeClient.FileInfo(found.record)
    if found.type == .credential { return FileBytes(info: info, bytes: Array(found.record.credential.prefix(count))) }
    var content: SealedContent = try self.content(of: found)
    return FileBytes(info: info, bytes: try await content.read(0..<UInt64(count)))
  }

  private func findFile(_ path: TreePath) async throws -> FoundFile {
    let found = try await self.find(path, followsLink: true)
    guard found.type == .file || found.type == .credential else {
      throw BlocktreeError.notRegularFile(BlocktreeClient.FileType(found.type), path: path)
    }
    return found
  }

  /// Buffers nothing, so that a stream gets all parts before a damaged one.
  private func copy(
    _ found: FoundFile, to target: DownloadTarget, _ progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> BlocktreeClient.FileInfo {
    let info = BlocktreeClient.FileInfo(found.record)
    if found.type == .credential {
      // A credential is not encrypted.
      var parts: [Data] = [Data(found.record.credential)]
      return try await target.receive(info, on: nil, progress: nil) { parts.popLast() }
    }
    if target.skipsHoles(of: info) {
      return try await target.receive(info, from: self.content(of: found), on: nil, progress: progress)
    }
    let content = try self.content(of: found)
    var parts = SealedFileReader(content: content, path: found.path, rest: 0..<content.size)
    return try await target.receive(info, on: nil, progress: progress) { try await parts.next().map { Data($0) } }
  }
}
