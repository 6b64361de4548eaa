// SPDX-License-Identifier: Apache-2.0

internal import Transport

extension Client {
  /// Copies a file of the domain to this machine.
  ///
  /// The data goes to a temporary file. When that is complete, it replaces the destination in one step: other programs
  /// see either the whole new file or the old one. If the old file would lose its owner, its access list or its other
  /// names, or cannot be replaced, its content is overwritten instead. It keeps its permissions, unless `options` says
  /// otherwise. As with `cp`, links are followed, and data is written to devices and pipes. An interrupted transfer
  /// resumes; if the file has changed in the meantime, the download starts again a few times.
  @discardableResult
  public func download(
    _ path: String, toFile destination: String, options: CopyOptions = CopyOptions()
  ) async throws -> FileInfo {
    try await self.downloadFile(
      path, toFile: destination, LocalWriteOptions(keepsAttributes: options.keepsAttributes), progress: options.progress
    )
  }

  /// Copies a file of the domain to this machine. `copyOptions` says how to write it to its destination.
  package func downloadFile(
    _ path: String, toFile destination: String, _ copyOptions: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> FileInfo {
    if let info = try await self.downloadToStream(
      path, toFile: destination, copyOptions,
      { try await self.copyRange(path, from: 0, count: nil, to: $0, progress: progress) })
    {
      return info
    }
    for _ in 1..<Self.changingSourceAttemptsMax {
      do {
        return try await self.downloadOnce(path, toFile: destination, copyOptions, progress)
      } catch let error as BlocktreeError where error.reason == .conflict {
        continue
      }
    }
    return try await self.downloadOnce(path, toFile: destination, copyOptions, progress)
  }

  /// The maximum number of attempts, including the first, if the file changes during each of them.
  private static let changingSourceAttemptsMax = 5

  /// Copies a file into a device, pipe or open descriptor at the destination; returns nil if it is none of these.
  func downloadToStream(
    _ path: String, toFile destination: String, _ copyOptions: LocalWriteOptions,
    _ copy: (LocalDescriptor) async throws -> FileInfo
  ) async throws -> FileInfo? {
    let place = try await LocalFile.onThread {
      try LocalFileDestination(destination, followsLinks: copyOptions.isDestinationExplicit)
    }
    switch place.existingFileKind {
    case .nothing, .file: return nil
    case .device, .open: break
    }
    // Check the source first: opening a pipe waits for its reader, which would be in vain without data.
    _ = try await self.stat(path)
    do {
      guard let descriptor = try await LocalFile.onThread({ try place.openStream() }) else { return nil }
      return try await copy(descriptor)
    } catch let error as BlocktreeError where error.reason == .localFile {
      throw error.replacingPath(destination)
    }
  }

  private func downloadOnce(
    _ path: String, toFile destination: String, _ copyOptions: LocalWriteOptions,
    _ progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    let eventLoop = self.core.executor.eventLoop
    return try await self.streamParts(path, from: 0, count: nil) { parts in
      let info = try FileInfo(parts.info)
      let file = try await LocalFile.onThread { try ArrivingFile(for: destination, copyOptions) }
      var parts = parts
      var sink = LocalFileSink(file: file, on: eventLoop)
      return try await file.receive(info) { try await sink.writeAll(progress: progress) { try await parts.next() } }
    }
  }

  /// Copies a file of the domain, or a part of it, to an open descriptor, which the caller still owns. Keep the
  /// descriptor open for a moment after this throws, because a write may still be running.
  @discardableResult
  public func download(
    _ path: String, from offset: UInt64 = 0, count: UInt64? = nil, toDescriptor descriptor: Int32,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> FileInfo {
    try await self.copyRange(
      path, from: offset, count: count, to: LocalDescriptor(descriptor, isOwned: false), progress: progress)
  }

  private func copyRange(
    _ path: String, from offset: UInt64, count: UInt64?, to descriptor: LocalDescriptor,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    let eventLoop = self.core.executor.eventLoop
    return try await self.streamParts(path, from: offset, count: count) { parts in
      var parts = parts
      var sink = LocalFileSink(descriptor: descriptor, on: eventLoop)
      try await sink.writeAll(progress: progress) { try await parts.next() }
      return try FileInfo(parts.info)
    }
  }
}
