// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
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
      let file = try await LocalFile.onThread { try ArrivingFile(for: path, options) }
      var sink = LocalFileSink(on: eventLoop) { try file.write($0, at: $1) }
      do {
        let size = try await sink.writeAll(progress: progress, next: next)
        try await LocalFile.onThread { try file.finish(size: size, CopiedAttributes(info)) }
      } catch {
        file.removeTemporaryFile()
        throw error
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
}
