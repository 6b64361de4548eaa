// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
private import Glibc
internal import NIOCore
internal import SwiftProtobuf
internal import Transport

/// Options for copying a file between the domain and this machine.
public struct CopyOptions: Sendable {
  /// Whether the copy gets the mode and modification time of the original. If not, a new file gets the original mode
  /// and the current time, and the umask restricts the mode of a new local file. Local files never get setuid, setgid
  /// or sticky bits.
  public var keepsAttributes: Bool
  /// Called about every 128 KiB with the number of bytes copied so far. Must not block.
  public var progress: (@Sendable (UInt64) -> Void)?

  public init(keepsAttributes: Bool = false, progress: (@Sendable (UInt64) -> Void)? = nil) {
    self.keepsAttributes = keepsAttributes
    self.progress = progress
  }
}

extension Client {
  /// Copies a local file to the domain. An interrupted transfer of a whole file resumes, or starts again if the file
  /// has changed. Holes in the file, for example in a disk image, stay holes.
  ///
  /// - Parameter source: a path. Characters from U+EF80 to U+EFFF represent the bytes 0x80 to 0xFF in names that are
  ///   not valid UTF-8.
  @discardableResult
  public func upload(
    fromFile source: String, to path: String, _ writeMode: WriteMode = .replace, options: CopyOptions = CopyOptions()
  ) async throws -> FileInfo {
    try await self.uploadFile(fromFile: source, to: path, writeMode, options: options, takesName: false).info
  }

  /// Copies a local file to the domain, and reports whether the file changed during the transfer.
  ///
  /// - Parameters:
  ///   - takesName: whether to replace an existing file even if it is a symbolic link or read-only; see
  ///     ``CopyWriteMode``.
  ///   - directory: the directory of the new file, if the same command has just created it.
  ///   - modeMask: the permissions that the copy may get.
  package func uploadFile(
    fromFile source: String, to path: String, _ writeMode: WriteMode = .replace, options: CopyOptions, takesName: Bool,
    condition: CopyCondition? = nil, in directory: FileInfo? = nil, modeMask: FileMode = 0o7777
  ) async throws -> (info: FileInfo, hasChanged: Bool) {
    let (descriptor, description) = try await LocalFile.onThread {
      let descriptor = LocalDescriptor(try LocalFile.open(source, O_RDONLY), isOwned: true)
      let description = try LocalFile.describe(descriptor.value, source)
      guard description.kind != .directory else { throw BlocktreeError.localFile(source, EISDIR) }
      return (descriptor, description.restricted(to: modeMask))
    }
    let kept = options.keepsAttributes ? CopiedAttributes(description) : nil
    let uploaded = try await UploadedMode(
      kept?.mode ?? FileMode(rawValue: description.mode.rawValue & 0o777),
      isKept: kept != nil && writeMode != .create, at: path,
      followsLink: !takesName, in: directory, self)
    let mode = uploaded.initialMode
    let copying =
      writeMode == .replace && (takesName || description.isSparse || condition != nil)
      ? CopyWriteMode(takesName: takesName, condition: condition) : nil
    var info: FileInfo
    do {
      info = try await self.sendLocalFile(
        descriptor, description, to: path, writeMode, mode: mode, modified: kept?.modified, options, copying)
    } catch {
      await uploaded.restoreFormerPermissions(at: path, self)
      throw (error as? BlocktreeError)?.replacingPath(source) ?? error
    }
    info = try await uploaded.complete(info, at: path, modified: kept?.modified, self)
    let hasChanged = try await LocalFile.onThread {
      let later = try LocalFile.describe(descriptor.value, source)
      return description.kind == .file && description.hasChanged(until: later)
    }
    return (info, hasChanged)
  }

  /// Opens the session that a write to a path will need. Ignores errors, which that write reports.
  package func prepareWrite(to path: String, isStreamed: Bool) async {
    try? await self.core.performRouted(self.treePath(path), timeout: self.timeout, isMutation: true) { attempt in
      try await attempt.cluster.withOperationID(
        timeout: self.timeout, &attempt.clusterCallState, for: isStreamed ? .transfer : .small
      ) { _, _, _ in }
    }
  }

  private func sendLocalFile(
    _ descriptor: LocalDescriptor, _ description: LocalFile.Description, to path: String, _ writeMode: WriteMode,
    mode: FileMode, modified: Timestamp?, _ options: CopyOptions, _ copying: CopyWriteMode?
  ) async throws -> FileInfo {
    let eventLoop = self.core.executor.eventLoop
    let isSeekable = lseek(descriptor.value, 0, SEEK_CUR) >= 0
    var byteCount: UInt64? = description.kind == .file ? description.size : nil
    // A preallocated file does not look sparse, but its unwritten parts are sent as holes, too.
    if copying != nil, description.isSparse || byteCount ?? 0 > Self.transferByteCountMax {
      let directory: String = "/" + path.split(separator: "/").dropLast().joined(separator: "/")
      let known: Int? = description.isSparse ? try? await self.statFilesystem(directory).sectorSize : nil
      let sectorSize = UInt64(max(known ?? 4_096, 1))
      byteCount = try await LocalFile.onThread {
        LocalFile.storedByteCount(descriptor.value, size: description.size, sectorSize: sectorSize)
      }
    }
    let source: UploadSource = UploadSource(
      access: !isSeekable ? .once : description.kind == .file ? .fromAnyOffset : .fromStart,
      version: { try await .of(descriptor) }
    ) { file, offset in
      // Read by offset, because an earlier attempt may still be reading from the descriptor.
      let source = LocalFileSource(
        descriptor: descriptor, from: isSeekable ? Int64(clamping: offset) : nil, on: eventLoop)
      try await file.send(from: source, keepsHoles: copying != nil) { options.progress?(offset + $0) }
    }
    return try await self.writeParts(
      to: path, writeMode, mode: mode, modified: modified, byteCount: byteCount, apply: { copying?.apply(to: &$0) },
      source)
  }

  /// Copies the data from an open descriptor, which the caller still owns, to the domain.
  ///
  /// If the write creates or replaces a file, it resumes after an interruption, from a buffer of up to 24 MiB.
  @discardableResult
  public func upload(
    fromDescriptor descriptor: Int32, to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644,
    progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> FileInfo {
    let size: UInt64? = try await LocalFile.onThread { LocalFile.remainingByteCount(descriptor) }
    var source = LocalFileSource(
      descriptor: LocalDescriptor(descriptor, isOwned: false), from: nil, on: self.core.executor.eventLoop)
    var head: [DataWithTrailingHole] = []
    var byteCount = 0
    while writeMode.isRepeatable, byteCount <= Self.transferByteCountMax {
      guard let piece = try await source.next() else {
        let bytes = head.reduce(into: []) { $0 += $1.data }
        let info: FileInfo =
          size == nil
          ? try await self.writeShortPipe(bytes, to: path, writeMode, mode: mode)
          : try await self.writeBytes(bytes, to: path, writeMode, mode: mode)
        progress?(UInt64(byteCount))
        return info
      }
      head.append(piece)
      byteCount += piece.data.count
    }
    let (begun, rest) = (head, source)
    var content: UploadSource = UploadSource(once: {
      try await $0.send(begun, from: rest, keepsHoles: false, progress: progress)
    })
    if size != nil { content.version = { try await .of(LocalDescriptor(descriptor, isOwned: false)) } }
    return try await self.writeParts(to: path, writeMode, mode: mode, modified: nil, byteCount: size, content)
  }
}

/// How a copied file is stored at its path in the domain.
package struct CopyWriteMode: Sendable {
  /// Whether to replace the directory entry itself, even if it is a symbolic link, or a read-only file of the caller.
  package var replacesDirectoryEntry: Bool
  private let condition: CopyCondition?

  package init(takesName: Bool, condition: CopyCondition? = nil) {
    (self.replacesDirectoryEntry, self.condition) = (takesName, condition)
  }

  func apply(to header: inout Blocktree_V1_WriteHeader) {
    self.condition?.apply(to: &header)
    header.writeMode = .copy
    header.takesName = self.replacesDirectoryEntry
  }
}

extension FileOperations {
  /// Writes the copy of a file of at most 1 MiB.
  package func writeCopy(
    _ bytes: [UInt8], to path: String, _ copying: CopyWriteMode, mode: FileMode, modified: Timestamp?
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    var header = Blocktree_V1_WriteHeader(path, .replace, mode: mode, modified: modified)
    copying.apply(to: &header)
    return try await self.info(
      Blocktree_V1_WriteRequest.with {
        $0.header = header
        $0.data = Data(bytes)
      })
  }
}

extension FileWriter {
  /// - Parameter keepsHoles: whether to send holes as holes instead of zeros.
  fileprivate func send(
    _ head: [DataWithTrailingHole] = [], from source: LocalFileSource, keepsHoles: Bool,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws {
    var (head, source) = (head[...], source)
    var byteCount: UInt64 = 0
    while true {
      var next = head.popFirst()
      if next == nil { next = try await source.next() }
      guard let piece = next else { return }
      if keepsHoles || piece.trailingZeros == 0 {
        try await self.send(piece.data, zeros: piece.trailingZeros)
      } else {
        if !piece.data.isEmpty { try await self.send(piece.data) }
        var zeros = piece.trailingZeros
        while zeros > 0 {
          let part = min(zeros, UInt64(Self.messageByteCount))
          try await self.send(Data(count: Int(part)))
          zeros -= part
          progress?(byteCount + piece.byteCount - zeros)
        }
      }
      byteCount += piece.byteCount
      progress?(byteCount)
    }
  }
}
