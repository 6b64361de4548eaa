// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Trust

/// A file that is read with the caller's own key. Its encrypted sectors come from the processes that store them, and
/// are verified and decrypted on this machine. All data is from one version.
public struct SealedFile: Sendable {
  /// The description in the signed record.
  public let info: FileInfo
  /// The path of the readcap that was used: the file itself, or a directory above it.
  public let readcapPath: String
  let path: TreePath
  let content: SealedContent

  private static let readDepths: ClosedRange<Int> = 1...16

  /// Reads the bytes of the file, or of a range of it, in order.
  ///
  /// - Parameters:
  ///   - offset: the first byte to read. Beyond the end of the file nothing is read.
  ///   - count: the maximum number of bytes to read; nil to read up to the end.
  public func read(from offset: UInt64 = 0, count: UInt64? = nil) -> SealedFileReader {
    let size = self.info.size
    let start = min(offset, size)
    let end = count.map { start + min($0, size - start) } ?? size
    return SealedFileReader(content: self.content, path: self.path, rest: start..<end, depths: Self.readDepths)
  }
}

/// The bytes of an encrypted file, in parts of at most 1 MiB. Buffers up to 16 parts from a distant process. If a
/// process fails, another one that stores the file continues.
///
/// Throws ``BlocktreeError``: with the reason ``BlocktreeError/Reason/dataLoss`` if a sector differs from the signed
/// one, and with ``BlocktreeError/Reason/conflict`` if the file was changed or removed during the read.
public struct SealedFileReader: AsyncSequence, AsyncIteratorProtocol {
  public typealias Element = [UInt8]

  var content: SealedContent
  let path: TreePath
  private var parts: RangePipeline<[UInt8]>

  package init(content: SealedContent, path: TreePath, rest: Range<UInt64>, depths: ClosedRange<Int> = 1...1) {
    (self.content, self.path, self.parts) = (content, path, RangePipeline(rest, depths: depths))
  }

  public func makeAsyncIterator() -> SealedFileReader { self }

  public mutating func next() async throws -> [UInt8]? {
    do {
      return try await self.parts.next { try await self.content.prepareRead($0) }
    } catch let error as BlocktreeError where error.reason == .versionGone || error.reason == .notFound {
      throw BlocktreeError.changedDuringRead("\(self.path)")
    }
  }
}

extension Client {
  /// The maximum number of attempts for a file that keeps changing, which take about three seconds. When a directory
  /// gets new keys, everything below it changes several times in a row.
  private static let changingFileAttemptsMax = 12

  /// Waits before the next attempt: not at all the first time, then longer each time.
  private func pauseBeforeRetry(after attempt: Int) async throws {
    guard attempt > 1 else { return }
    try await Task.sleep(for: .milliseconds(min(8 << attempt, 400)) * Double.random(in: 0.5...1))
  }

  /// Opens a file with the profile's own key-agreement key. Finds the nearest file or directory at or above the path
  /// for which the caller has a readcap, and decrypts its key. From there, reads the encrypted directories down to the
  /// file, and decrypts them on this machine. No filesystem service is asked for names or contents, and the processes
  /// that store the data need not have the key.
  ///
  /// Everything is verified, back to the domain's root certificate: the signatures of records, their acceptance by a
  /// process of the cluster, the integrity tree, and each sector. Only the file for which the caller has a readcap is
  /// determined by a filesystem service (``FileOperations/stat(_:followsLink:)``).
  ///
  /// Symbolic links are followed if they lead to a path below the directory of the readcap.
  ///
  /// - Throws: ``BlocktreeError``, with the reason ``BlocktreeError/Reason/noKey`` if the caller has no key, or only
  ///   one of a former epoch, for example after a revocation; with ``BlocktreeError/Reason/dataLoss`` if the received
  ///   data differs from the signed data.
  public func openSealed(_ path: String) async throws -> SealedFile {
    guard let parsed = try? TreePath(parsing: try self.treePath(path)) else {
      throw BlocktreeError.invalidPath("malformed", path: path)
    }
    return try await self.retryingWhileChanging(path) {
      let found = try await SealedPathWalk(SealedInodeReader(self), parsed).run()
      let info = FileInfo(found.content.record)
      guard info.type == .file else { throw BlocktreeError.notRegularFile(info.type, path: parsed) }
      return SealedFile(info: info, readcapPath: "\(found.readcapPath)", path: parsed, content: found.content)
    }
  }

  /// Runs `body`, and retries it while the files that it reads are being changed.
  func retryingWhileChanging<Result>(_ path: String, _ body: () async throws -> Result) async throws -> Result {
    for attempt in 1... {
      do {
        return try await body()
      } catch let changed as ChangeDuringRead {
        guard attempt < Self.changingFileAttemptsMax else { throw changed.error }
        try await self.pauseBeforeRetry(after: attempt)
      }
    }
    throw BlocktreeError.changedDuringRead(path)
  }

  /// Copies a file, or a range of it, to an open descriptor, like `download`, but reads it with the caller's own key;
  /// see ``openSealed(_:)``.
  @discardableResult
  public func downloadSealed(
    _ path: String, from offset: UInt64 = 0, count: UInt64? = nil, toDescriptor descriptor: Int32,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> FileInfo {
    try await self.downloadSealed(path, from: offset, count: count, to: .descriptor(descriptor), progress)
  }

  private func downloadSealed(
    _ path: String, from offset: UInt64, count: UInt64?, to target: DownloadTarget,
    _ progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    for attempt in 1... {
      var mayRetry: Bool = target.canRestart
      do {
        let file = try await self.openSealed(path)
        if target.skipsHoles(of: file.info) {
          do {
            return try await target.receive(file.info, from: file.content, on: self.eventLoop, progress: progress)
          } catch let error as BlocktreeError where error.reason == .versionGone || error.reason == .notFound {
            throw BlocktreeError.changedDuringRead(path)
          }
        }
        var parts = file.read(from: offset, count: count)
        // Until the first part arrives, a stream can start again, too.
        mayRetry = true
        return try await target.receive(file.info, on: self.eventLoop, progress: progress) {
          let part: [UInt8]? = try await parts.next()
          mayRetry = target.canRestart
          return part.map { Data($0) }
        }
      } catch let error as BlocktreeError where error.reason == .conflict {
        guard mayRetry, attempt < Self.changingFileAttemptsMax else { throw error }
        try await self.pauseBeforeRetry(after: attempt)
      }
    }
    throw BlocktreeError.changedDuringRead(path)
  }

  /// Copies a file to this machine, like `download`, but reads it with the caller's own key; see ``openSealed(_:)``.
  @discardableResult
  public func downloadSealed(
    _ path: String, toFile destination: String, options: CopyOptions = CopyOptions()
  ) async throws -> FileInfo {
    try await self.downloadSealed(
      path, toFile: destination, LocalWriteOptions(keepsAttributes: options.keepsAttributes), progress: options.progress
    )
  }

  /// Copies a file with the caller's own key. `copyOptions` says how to write it to its destination.
  package func downloadSealed(
    _ path: String, toFile destination: String, _ copyOptions: LocalWriteOptions,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> FileInfo {
    let target = try await DownloadTarget.at(destination, copyOptions) { _ = try await self.stat(path) }
    return try await self.downloadSealed(path, from: 0, count: nil, to: target, progress)
  }
}

extension BlocktreeError {
  package static func notRegularFile(_ type: FileType, path: TreePath) -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: type == .directory ? .isDirectory : .wrongType, message: "This is not a file.",
      metadata: ["path": "\(path)"])
  }
}
