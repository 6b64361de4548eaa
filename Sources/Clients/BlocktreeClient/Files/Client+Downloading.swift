// SPDX-License-Identifier: Apache-2.0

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
    let target = try await DownloadTarget.at(destination, copyOptions) { _ = try await self.stat(path) }
    for attempt in 1..<Self.changingSourceAttemptsMax where target.canRestart {
      do {
        // Only a single read keeps its version while the file changes.
        return try await self.copyRange(
          path, from: 0, count: nil, to: target, maySkipHoles: attempt == 1, progress: progress)
      } catch let error as BlocktreeError where error.reason == .conflict {
        continue
      }
    }
    return try await self.copyRange(path, from: 0, count: nil, to: target, progress: progress)
  }

  /// The maximum number of attempts, including the first, if the file changes during each of them.
  private static let changingSourceAttemptsMax = 5

  /// Copies a file of the domain, or a part of it, to an open descriptor, which the caller still owns. Keep the
  /// descriptor open for a moment after this throws, because a write may still be running.
  @discardableResult
  public func download(
    _ path: String, from offset: UInt64 = 0, count: UInt64? = nil, toDescriptor descriptor: Int32,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> FileInfo {
    try await self.copyRange(path, from: offset, count: count, to: .descriptor(descriptor), progress: progress)
  }

  /// - Parameter maySkipHoles: only for the whole file.
  private func copyRange(
    _ path: String, from offset: UInt64, count: UInt64?, to target: DownloadTarget, maySkipHoles: Bool = false,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    let eventLoop = self.eventLoop
    let (info, isCopied): (FileInfo, Bool) = try await self.streamParts(path, from: offset, count: count) { parts in
      var parts = parts
      let info = try FileInfo(parts.info)
      if maySkipHoles, target.skipsHoles(of: info) { return (info, false) }
      return (try await target.receive(info, on: eventLoop, progress: progress) { try await parts.next() }, true)
    }
    if isCopied { return info }
    let source: SparseDomainFile = SparseDomainFile(client: self, path: path)
    do {
      return try await target.receive(info, from: source, on: eventLoop, progress: progress)
    } catch let error as BlocktreeError where error.reason == .versionGone {
      throw BlocktreeError.changedDuringRead(path)
    }
  }
}

/// A file that is read by its path, in ranges.
private struct SparseDomainFile: SparseSource, Sendable {
  let client: Client
  let path: String

  func dataOrHoleExtent(at offset: UInt64, _ info: FileInfo) async throws -> FileExtent {
    let extent: FileExtent = try await self.client.dataOrHole(in: self.path, at: offset)
    guard extent.info.hasSameBytes(as: info) else { throw BlocktreeError.changedDuringRead(self.path) }
    guard extent.info.size == info.size else { throw BlocktreeError.malformedAnswer("info") }
    return extent
  }

  func prepareRead(_ range: Range<UInt64>, _ info: FileInfo) -> RangePipeline<[UInt8]>.Fetch {
    return {
      let part: FileBytes = try await self.client.readBytes(self.path, at: range.lowerBound, count: range.count)
      guard part.info.hasSameBytes(as: info) else { throw BlocktreeError.changedDuringRead(self.path) }
      guard part.bytes.count == range.count else { throw BlocktreeError.malformedAnswer("data") }
      return part.bytes
    }
  }
}
