// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Support

/// Files that the programs of one person have recently renamed or removed, and the drafts that replace them.
final class FormerFiles: Sendable {
  /// Directories are compared by their bytes, and names in any Unicode form.
  private struct Location: Hashable, Sendable {
    let directory: WebPath
    let name: String

    init(_ path: WebPath) { (self.directory, self.name) = (path.parent ?? .root, path.name ?? "") }
  }

  /// A file or folder that a program has moved out of the way of its next version.
  struct Aside: Sendable {
    let original: WebPath
    let path: WebPath
    var info: FileInfo
    let moved: ContinuousClock.Instant = .now

    /// The rules for the next file of the original name. After a long pause, that file may be unrelated.
    var inheritedRules: FileInfo? {
      .now - self.moved <= FormerFiles.asidePauseMax ? self.info : self.info.privacyAlone
    }
  }

  fileprivate static let asidePauseMax: Duration = .seconds(60)
  private static let asideCountMax: Int = 256
  private static let draftCountMax: Int = 4_096

  let interrupted: InterruptedSaves?
  /// These do not expire, because a client can lose its network in the middle of a save.
  private let asides: Mutex<ApproximateLRUCache<Location, Aside>> = Mutex(.init(bytesMax: FormerFiles.asideCountMax))
  private let files: Mutex<ReplacedFileCandidates<Location>> = Mutex(ReplacedFileCandidates())
  private let drafts: Mutex<ApproximateLRUCache<FileID, FileMode>> = Mutex(.init(bytesMax: FormerFiles.draftCountMax))

  init(interrupted: InterruptedSaves?) { self.interrupted = interrupted }

  /// Notes a file or folder that the server has closed until it gets its name. A forgotten draft stays closed.
  func addDraft(_ info: FileInfo) { self.drafts.withLock { $0.insert(info.mode, for: info.id, byteCount: 1) } }

  func isDraft(_ info: FileInfo) -> Bool { self.drafts.withLock { $0.value(for: info.id) } == info.mode }

  func forgetDraft(_ info: FileInfo) { self.drafts.withLock { $0.remove(info.id) } }

  func add(_ info: FileInfo, at path: WebPath) { self.files.withLock { $0.add(info, at: Location(path), now: .now) } }

  /// Ignores a move to a name that a person may have chosen.
  func noteMove(of info: FileInfo, from original: WebPath, to path: WebPath) {
    let isByMacOS: Bool = [path, path.parent ?? .root].contains {
      $0.macOSDocument.map { Location($0) } == Location(original)
    }
    let name: String = path.name ?? ""
    let isBackup: Bool =
      KnownNames.name(name, is: .draft) && KnownNames.isWorkingName(name, of: original.name ?? "")
      || KnownNames.document(ofConflictCopy: name) == original.name
    guard isByMacOS || isBackup && path.parent == original.parent && info.type == .file else { return }
    let aside: Aside = Aside(original: original, path: path, info: info)
    self.asides.withLock { $0.insert(aside, for: Location(original), byteCount: 1) }
  }

  func aside(of path: WebPath) -> Aside? { self.asides.withLock { $0.value(for: Location(path)) } }

  func endSave(at path: WebPath) async {
    self.asides.withLock { $0.remove(Location(path)) }
    await self.interrupted?.end(at: path)
  }

  /// Call this when another file gets the name.
  func take(_ path: WebPath) -> FileInfo? { self.files.withLock { $0.take(Location(path), now: .now) } }

  /// The path as it was stored; nil if no file has left it.
  func spelling(of path: WebPath) -> WebPath? {
    self.files.withLock { $0.place(equalTo: Location(path), now: .now) }.map { $0.directory.appending($0.name) }
      ?? self.aside(of: path)?.original
  }
}

extension WebPath {
  /// The document beside this temporary file or folder of macOS; nil for other names.
  var macOSDocument: WebPath? {
    guard let name = KnownNames.document(ofMacOSTemporary: self.name ?? ""), !name.isEmpty else { return nil }
    return self.parent?.appending(String(name))
  }
}

extension FileInfo {
  /// The rules that an old note passes on. A private name stays private, but gives no other user access, because the
  /// next file may be unrelated. Nil if this file was not private.
  var privacyAlone: FileInfo? {
    guard self.sharePermission == nil, self.initialCopyMode.rawValue & 0o004 == 0 else { return nil }
    var info: FileInfo = self
    (info.mode, info.access) = (FileMode(rawValue: self.mode.rawValue & 0o700), [])
    return info
  }
}
