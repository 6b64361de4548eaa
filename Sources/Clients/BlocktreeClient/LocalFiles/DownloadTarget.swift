// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
private import Glibc
package import NIOCore

/// The local end of a download, from a process, from encrypted sectors or from a backup.
package enum DownloadTarget: Sendable {
  /// A regular file, which is replaced when all data has arrived.
  case file(String, LocalWriteOptions)
  /// A device, pipe or open descriptor, with its path for errors. Data is written at its own position.
  case stream(LocalDescriptor, path: String?)

  /// An open descriptor, which the caller still owns.
  package static func descriptor(_ number: Int32) -> DownloadTarget {
    .stream(LocalDescriptor(number, isOwned: false), path: nil)
  }

  /// - Parameter checkSource: runs only before a stream is opened. Opening a pipe waits for its reader, which would be
  ///   in vain without data.
  package static func at(
    _ path: String, _ options: LocalWriteOptions, checkSource: () async throws -> Void = {}
  ) async throws -> DownloadTarget {
    let place = try await LocalFile.onThread {
      try LocalFileDestination(path, followsLinks: options.isDestinationExplicit)
    }
    switch place.existingFileKind {
    case .nothing, .file: return .file(path, options)
    case .device, .open: try await checkSource()
    }
    do {
      guard let stream = try await LocalFile.onThread({ try place.openStream() }) else { return .file(path, options) }
      return .stream(stream, path: path)
    } catch let error as BlocktreeError {
      throw error.replacingPath(path)
    }
  }

  /// Whether a download can start again after it has received data. A stream cannot take data back.
  var canRestart: Bool { if case .file = self { true } else { false } }

  /// Writes the pieces that `next` returns, and returns `info`. If `next` throws, an existing file stays as it was.
  ///
  /// - Parameter eventLoop: the loop of the source's connection; nil to write each piece before the next is read.
  package func receive(
    _ info: FileInfo, on eventLoop: (any EventLoop)?, progress: (@Sendable (UInt64) -> Void)?,
    next: () async throws -> Data?
  ) async throws -> FileInfo {
    switch self {
    case .file(let path, let options):
      try await Self.write(info, to: path, options, on: eventLoop) {
        try await $0.writeAll(progress: progress, next: next)
      }
    case .stream(let stream, let path):
      var sink = LocalFileSink(on: eventLoop) { piece, _ in
        do { try LocalFile.write(stream.value, piece) } catch let error as BlocktreeError {
          throw path.map { error.replacingPath($0) } ?? error
        }
      }
      try await sink.writeAll(progress: progress, next: next)
    }
    return info
  }

  /// - Parameter fill: writes the content, and returns its size.
  private static func write(
    _ info: FileInfo, to path: String, _ options: LocalWriteOptions, on eventLoop: (any EventLoop)?,
    fill: (inout LocalFileSink) async throws -> UInt64
  ) async throws {
    let file = try await LocalFile.onThread { try ArrivingFile(for: path, options) }
    var sink = LocalFileSink(on: eventLoop) { try file.write($0, at: $1) }
    do {
      let size: UInt64 = try await fill(&sink)
      try await LocalFile.onThread { try file.finish(size: size, CopiedAttributes(info)) }
    } catch {
      file.removeTemporaryFile()
      throw error
    }
  }

  // MARK: Sparse files

  private static let skippedByteCountMin: UInt64 = 16 << 20
  /// How much is read between two searches for holes, at least. It grows while the holes are shorter, because each
  /// search takes a round trip.
  private static let spanByteCounts: ClosedRange<UInt64> = (256 << 10)...(64 << 20)
  private static let sparseReadDepths: ClosedRange<Int> = 4...16

  /// Whether it is possible and worthwhile to skip the holes of a file.
  package func skipsHoles(of info: FileInfo) -> Bool {
    self.canRestart && info.holeByteCount >= max(Self.skippedByteCountMin, info.size / 2)
  }

  /// Copies a whole file without reading its large holes, and returns `info`. Requires ``skipsHoles(of:)``.
  package func receive(
    _ info: FileInfo, from source: some SparseSource, on eventLoop: (any EventLoop)?,
    progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> FileInfo {
    guard case .file(let path, let options) = self else { throw BlocktreeError.localFile("the output", ESPIPE) }
    try await Self.write(info, to: path, options, on: eventLoop) { sink in
      var source = source
      var (offset, span): (UInt64, UInt64) = (0, Self.spanByteCounts.lowerBound)
      while offset < info.size {
        let extent: FileExtent = try await source.dataOrHoleExtent(at: offset, info)
        var end: UInt64 = extent.end
        if extent.isHole {
          if end - offset >= span { span = Self.spanByteCounts.lowerBound }
          progress?(end)
        } else {
          end = max(end, offset + min(span, info.size - offset))
          span = min(2 * span, Self.spanByteCounts.upperBound)
          var parts: RangePipeline<[UInt8]> = RangePipeline(offset..<end, depths: Self.sparseReadDepths)
          sink.skip(to: offset)
          try await sink.writeAll(progress: progress) {
            try await parts.next { try await source.prepareRead($0, info) }.map { Data($0) }
          }
        }
        offset = end
      }
      return info.size
    }
    return info
  }
}

/// The content of a file with holes. Each method throws unless the file still has the content that `info` describes.
package protocol SparseSource {
  mutating func dataOrHoleExtent(at offset: UInt64, _ info: FileInfo) async throws -> FileExtent
  /// Returns the work that reads a range of at most 1 MiB.
  mutating func prepareRead(_ range: Range<UInt64>, _ info: FileInfo) async throws -> RangePipeline<[UInt8]>.Fetch
}
