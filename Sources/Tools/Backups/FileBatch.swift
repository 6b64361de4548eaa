// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import CLinux
private import Glibc
internal import Support

/// Local files that are written under temporary names, and get their own after one sync for all. All calls block.
final class FileBatch: Sendable {
  private struct State {
    /// The temporary path of each file by its final one.
    var files: [String: String] = [:]
    var byteCount: Int = 0
    /// Batches begin small, so that an interruption never costs much more than half of the work.
    var byteCountMax: Int = 4 << 20
  }

  private let sync: @Sendable () throws -> Void
  private let state: Mutex<State> = Mutex(State())

  private static let byteCountMax: Int = 256 << 20
  private static let fileCountMax: Int = 8_192

  /// - Parameter sync: makes the contents of all files durable.
  init(sync: @escaping @Sendable () throws -> Void) { self.sync = sync }

  var isFull: Bool { self.state.withLock { $0.byteCount >= $0.byteCountMax || $0.files.count >= Self.fileCountMax } }

  /// Nil if the file is not in the batch.
  func temporaryPath(of path: String) -> String? { self.state.withLock { $0.files[path] } }

  /// Several threads may add different files at the same time.
  func add(_ bytes: [UInt8], as path: String, through temporary: String) throws {
    self.state.withLock { $0.files[path] = nil }
    Self.remove(temporary)
    let file: Int32 = try LocalFile.open(temporary, O_WRONLY | O_CREAT | O_EXCL, mode: 0o600)
    var failure: Int32? = writeAll(bytes, to: file) ? nil : errno
    // Let the disk work while the next files arrive.
    blocktree_start_writing(file)
    if close(file) != 0 { failure = failure ?? errno }
    if let failure {
      Self.remove(temporary)
      throw BlocktreeError.localFile(path, failure)
    }
    self.state.withLock { state in
      state.files[path] = temporary
      state.byteCount += bytes.count
    }
  }

  /// Syncs and renames the files. The names are not durable yet. After an error, the remaining files are removed.
  func finish() throws {
    let files: [String: String] = self.state.withLock { state in
      state.byteCountMax = min(state.byteCountMax + exchange(&state.byteCount, with: 0), Self.byteCountMax)
      return exchange(&state.files, with: [:])
    }
    if files.isEmpty { return }
    do {
      try self.sync()
      for (path, temporary) in files where LocalFile.renameSettingErrno(temporary, path) != 0 {
        throw BlocktreeError.localFile(path, errno)
      }
    } catch {
      for temporary in files.values { Self.remove(temporary) }
      throw error
    }
  }

  private static func remove(_ path: String) { _ = LocalFile.withPath(path) { unlink($0) } }
}
