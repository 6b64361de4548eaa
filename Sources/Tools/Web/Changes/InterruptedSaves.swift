// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Crypto
private import Foundation
private import Glibc
private import Support
private import Trust

/// Keeps the rules of private files that programs remove or rename, for a save that is slow or spans a restart.
///
/// Each note is an encrypted file in the profile's folder `web-saves`, named by a keyed hash of the path. Failures of
/// the disk are ignored, because a server must also work with a read-only profile.
final class InterruptedSaves: Sendable {
  private struct Note: Sendable {
    /// Seconds since 1970 UTC.
    let time: Int64
    /// Nil if the file must be read, because a previous server wrote the note.
    var info: FileInfo?

    var hasExpired: Bool { self.time < Timestamp.now.seconds - InterruptedSaves.ageSecondsMax }
  }

  private static let countMax: Int = 4_096
  private static let ageSecondsMax: Int64 = 86_400
  /// More notes than this come from a large removal, which must not wait for the disk.
  private static let syncsPerMinuteMax: Int = 32

  private let directory: String
  private let nameKey: SymmetricKey
  private let contentKey: SymmetricKey
  /// By their local paths.
  private let notes: Mutex<[String: Note]> = Mutex([:])

  /// Blocks the thread. Nil for an anonymous caller.
  init?(_ profile: Profile, in profileDirectory: String) {
    guard let keys = profile.caller?.keys else { return nil }
    let secret: SymmetricKey = SymmetricKey(data: Array(keys.pemRepresentation.utf8))
    self.nameKey = Self.key(for: "names", from: secret)
    self.contentKey = Self.key(for: "content", from: secret)
    self.directory = "\(profileDirectory)/web-saves"
    for name in (try? ServerFiles.Durable.list(self.directory)) ?? [] {
      let file: String = "\(self.directory)/\(name)"
      var status: stat = stat()
      guard stat(file, &status) == 0 else { continue }
      let note: Note = Note(time: Int64(status.st_mtim.tv_sec))
      if note.hasExpired { unlink(file) } else { self.notes.withLock { $0[file] = note } }
    }
  }

  /// Call this before a file loses its name.
  func begin(_ info: FileInfo, at path: WebPath) async {
    guard info.type == .file, info.privacyAlone != nil,
      let sealed = try? AES.GCM.seal(info.encoded(), using: self.contentKey).combined
    else { return await self.end(at: path) }
    await WorkerThread.run { () -> Void in try? self.store(info, sealed, in: self.file(for: path)) }
  }

  /// Call this after another file has got the name.
  func end(at path: WebPath) async {
    let file: String = self.file(for: path)
    guard self.notes.withLock({ $0.removeValue(forKey: file) }) != nil else { return }
    _ = await WorkerThread.run { unlink(file) }
  }

  /// The rules for the next file of a path that a private file has left.
  func formerVersion(of path: WebPath) async -> FileInfo? {
    let file: String = self.file(for: path)
    guard let note = self.notes.withLock({ $0[file] }), !note.hasExpired else { return nil }
    let info: FileInfo? = if let known = note.info { known } else { await self.read(file) }
    let age: Duration = .seconds(Timestamp.now.seconds - note.time)
    return (.zero..<ReplacedFileCandidates<String>.replacementWindow).contains(age) ? info : info?.privacyAlone
  }

  private func read(_ file: String) async -> FileInfo? {
    await WorkerThread.run { () -> FileInfo? in
      guard let box = try? AES.GCM.SealedBox(combined: ServerFiles.read(file)) else { return nil }
      return try? FileInfo(encoded: Array(AES.GCM.open(box, using: self.contentKey)))
    }
  }

  private func store(_ info: FileInfo, _ sealed: Data, in file: String) throws {
    let now: Int64 = Timestamp.now.seconds
    var dropped: [String] = []
    let recentCount: Int = self.notes.withLock { notes in
      dropped = notes.compactMap { $0.value.hasExpired ? $0.key : nil }
      if notes.count >= Self.countMax, let oldest = notes.min(by: { $0.value.time < $1.value.time }) {
        dropped.append(oldest.key)
      }
      for old in dropped { notes[old] = nil }
      notes[file] = Note(time: now, info: info)
      return notes.values.count(where: { $0.time > now - 60 })
    }
    for old in dropped { unlink(old) }
    // Create no parents: the login may have been removed.
    mkdir(self.directory, 0o700)
    guard recentCount <= Self.syncsPerMinuteMax else { return try sealed.write(to: URL(fileURLWithPath: file)) }
    try ServerFiles.Durable.write(Array(sealed), to: file)
  }

  private func file(for path: WebPath) -> String {
    let text: String = path.names.joined(separator: "/").precomposedStringWithCanonicalMapping
    let code: [UInt8] = Array(HMAC<SHA256>.authenticationCode(for: Array(text.utf8), using: self.nameKey))
    return "\(self.directory)/\(Digest32(sha256: code))"
  }

  private static func key(for use: String, from secret: SymmetricKey) -> SymmetricKey {
    HKDF<SHA256>.deriveKey(inputKeyMaterial: secret, info: Array("blocktree/saves/\(use)".utf8), outputByteCount: 32)
  }
}
