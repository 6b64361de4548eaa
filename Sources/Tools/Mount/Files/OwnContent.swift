// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Knows the files whose whole content this mount has written, by the results of its own changes.
///
/// Only such content may skip the trash because of its age. A file that is forgotten or in doubt is kept. So is a
/// file that a program has given another time than the present, as `mv` and `cp -p` do: its content is from elsewhere.
struct OwnContent: Sendable {
  private struct File: Sendable {
    var token: String
    /// The newest version with the token's content. No other client has written since the file was last empty.
    var version: UInt64
    /// Own versions that follow a gap. Responses to pipelined writes can arrive out of order.
    var later: [UInt64: String] = [:]
  }

  /// At least half as many files are remembered.
  private static let countMax: Int = 131_072
  /// A gap before this many own versions is another client's change.
  private static let laterCountMax: Int = 32
  /// A time that is at most this far from the clock counts as the present.
  private static let presentSecondsMax: UInt128 = 10

  private var files: ApproximateLRUCache<FileID, File> = .init(bytesMax: Self.countMax)
  /// The files that have had another time. They never enter `files`, even if their creation is stored later.
  private var imported: ApproximateLRUCache<FileID, Bool> = .init(bytesMax: Self.countMax)

  mutating func isImported(_ file: FileID) -> Bool { self.imported.value(for: file) ?? false }

  /// Notes a modification time that a program sets. Call this before the change is buffered or deferred, because a
  /// later change can replace it there.
  mutating func recordTime(_ modified: Timestamp, of file: FileID, now: Timestamp) {
    guard (modified.sinceEpoch - now.sinceEpoch).magnitude > Self.presentSecondsMax * 1_000_000_000 else { return }
    self.imported.insert(true, for: file, byteCount: 1)
    self.forget(file)
  }

  /// Nil unless the mount has written all of the content that it last saw.
  mutating func token(of file: FileID) -> String? { self.files.value(for: file)?.token }

  /// Notes a file that the mount has created with its content.
  mutating func recordCreation(_ info: FileInfo) {
    guard let token = info.contentToken else { return }
    self.store(File(token: token, version: info.version), as: info.id)
  }

  /// Notes the result of a write or truncation by the mount.
  mutating func recordChange(_ info: FileInfo) {
    guard info.size > 0 else { return self.recordState(info) }
    guard var file = self.files.value(for: info.id), let token = info.contentToken, info.version > file.version else {
      return
    }
    file.later[info.version] = token
    self.store(file, as: info.id)
  }

  /// Notes any other description of a file.
  mutating func recordState(_ info: FileInfo) {
    let known: File? = self.files.value(for: info.id)
    guard info.type != .directory, let token = info.contentToken, info.version > known?.version ?? 0,
      info.size == 0 || token == known?.token
    else { return }
    let later: [UInt64: String] = known?.later.filter { $0.key > info.version } ?? [:]
    self.store(File(token: token, version: info.version, later: later), as: info.id)
  }

  mutating func forget(_ file: FileID) { self.files.remove(file) }

  private mutating func store(_ file: File, as id: FileID) {
    var file: File = file
    while let token = file.later.removeValue(forKey: file.version &+ 1) {
      (file.token, file.version) = (token, file.version &+ 1)
    }
    guard file.later.count <= Self.laterCountMax, !self.isImported(id) else { return self.forget(id) }
    self.files.insert(file, for: id, byteCount: 1)
  }
}

/// The ``OwnContent`` of a mount, shared by its tree and its open files.
package final class SharedOwnContent: Sendable {
  private let content: Mutex<OwnContent> = Mutex(OwnContent())

  func with<Value: Sendable>(_ body: (inout OwnContent) -> Value) -> Value { self.content.withLock { body(&$0) } }

  func origin(of request: ProgramRequest) -> RequestOrigin {
    let token: String? = request.displaced.flatMap { file in self.with { $0.token(of: file) } }
    return RequestOrigin(process: request.process, ownContentToken: token)
  }
}
