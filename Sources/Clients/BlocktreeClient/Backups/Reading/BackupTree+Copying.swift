// SPDX-License-Identifier: Apache-2.0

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
  ) async throws -> FileInfo {
    let found = try await self.findFile(path)
    let info = FileInfo(found.record)
    let place = try await LocalFile.onThread {
      try LocalFileDestination(destination, followsLinks: options.isDestinationExplicit)
    }
    if let stream = try await LocalFile.onThread({ try place.openStream() }) {
      try await self.copy(found, progress) { part, _ in
        do { try LocalFile.write(stream.value, part) } catch let error as BlocktreeError {
          throw error.replacingPath(destination)
        }
      }
      return info
    }
    let file = try await LocalFile.onThread { try ArrivingFile(for: destination, at: place, options) }
    return try await file.receive(info) { try await self.copy(found, progress) { try file.write($0, at: $1) } }
  }

  /// Copies a file to an open descriptor, which the caller still owns.
  package func download(_ path: TreePath, toDescriptor descriptor: Int32) async throws -> FileInfo {
    let found = try await self.findFile(path)
    try await self.copy(found, nil) { part, _ in try LocalFile.write(descriptor, part) }
    return FileInfo(found.record)
  }

  private func findFile(_ path: TreePath) async throws -> FoundFile {
    let found = try await self.find(path, followsLink: true)
    guard found.type == .file || found.type == .credential else {
      throw BlocktreeError.notRegularFile(FileType(found.type), path: path)
    }
    return found
  }

  /// Passes the content of a file to `write`, on a thread that may block. Returns its size.
  @discardableResult
  private func copy(
    _ found: FoundFile, _ progress: (@Sendable (UInt64) -> Void)?,
    to write: @escaping @Sendable (_ part: Data, _ offset: UInt64) throws -> Void
  ) async throws -> UInt64 {
    if found.type == .credential {
      // A credential is not encrypted.
      let credential = Data(found.record.credential)
      try await LocalFile.onThread { try write(credential, 0) }
      return UInt64(credential.count)
    }
    var offset: UInt64 = 0
    let content = try self.content(of: found)
    for try await part in SealedFileReader(content: content, path: found.path, rest: 0..<content.size) {
      let (data, start) = (Data(part), offset)
      try await LocalFile.onThread { try write(data, start) }
      offset += UInt64(part.count)
      progress?(offset)
    }
    return offset
  }
}
