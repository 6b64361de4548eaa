// SPDX-License-Identifier: Apache-2.0

internal import Inodes

/// Decides what happens to a file that loses its name or its content, where a trash rule applies.
struct Retention: Sendable {
  /// The operation that takes the name or the content.
  enum Cause: Sendable {
    case removal, rename, upload, truncation
    /// An item from the trash takes the name. The user must be able to undo that.
    case restoration
  }

  enum Fate: Sendable {
    case delete
    /// The inode goes to the trash.
    case keep
    /// A copy goes to the trash, because programs can still change the inode.
    case copy
  }

  /// The properties of a file that the decision depends on.
  struct File: Sendable {
    var type: FileType
    var size: UInt64
    /// Seconds since the file was created, or since its modification time if that is earlier, as after a move from
    /// another disk.
    var age: Int64
    /// Seconds since its modification time.
    var contentAge: Int64
    var hasOtherNames: Bool = false
    var mayBeOpen: Bool = false
    /// Seconds since the newest version was kept; nil without versions.
    var newestVersionAge: Int64?
    /// Nil if the content is not stored yet.
    var contentToken: ContentToken?
    /// Whether another user has given the file its present name, as an editor does with the content that it replaces.
    var isRenamedByOtherUser: Bool = false
    /// Whether a program has removed the previous file and created this one, as a linker does in each build.
    var isRebuilt: Bool = false
    var isHeld: Bool = false
  }

  /// The largest file that is copied. A larger one would delay the operation for too long.
  static let copyByteCountMax: UInt64 = 16 << 20
  /// A lock file is empty or contains a process id. Programs that wait for the lock expect it to lose its last name.
  private static let lockFileByteCountMax: UInt64 = 12
  /// A short file of this age in seconds is a lock file only while it is open.
  private static let closedLockFileAgeMax: Int64 = 3_600

  var cause: Cause
  let policy: TrashPolicy
  /// The caller's own content is temporary in files that are younger than this, in seconds. 0 unless a program that
  /// does not know about the trash sent the request.
  let minimumAge: Int64
  /// The only content that is the caller's own. Nil if the request has no origin: all content counts as that.
  private let ownContentToken: String?
  /// Whether the caller needs the trash to prevent a loss, even in a directory without a rule.
  let reliesOnTrash: Bool
  /// Whether a removal must succeed even if the trash cannot take the file.
  let prefersTrash: Bool
  /// False if the operation cannot wait for a copy, so that the inode itself must go to the trash.
  private let mayCopy: Bool

  init(_ cause: Cause, _ policy: TrashPolicy, _ request: OperationContext) {
    self.cause = cause
    self.policy = cause == .restoration ? .filesAndEmptyDirectories : policy
    self.minimumAge = Int64(request.minimumAgeForTrash)
    self.ownContentToken = request.origin?.ownContentToken
    self.reliesOnTrash = request.defaultSecondsInTrash > 0
    self.prefersTrash = request.prefersTrash
    self.mayCopy = !request.isTransaction
  }

  /// Whether the request comes from a mounted folder, where programs cannot choose to skip the trash.
  var isForMount: Bool { self.minimumAge > 0 || self.reliesOnTrash }

  /// The decision for a removal that turns out to be a step of a save.
  var asReplacement: Retention {
    var retention: Retention = self
    if self.cause == .removal { retention.cause = .rename }
    return retention
  }

  /// Whether to delete a file that cannot be kept, instead of refusing the operation. At a limit, users must still be
  /// able to save files.
  var mayDeleteInstead: Bool {
    switch self.cause {
    case .restoration: false
    case .truncation: true
    case .removal: self.minimumAge > 0 || self.prefersTrash
    case .rename, .upload: !self.reliesOnTrash && self.policy != .withContents
    }
  }

  func fate(of file: File) -> Fate {
    // A credential is valid only at its path, and removing it must lock its principal out.
    guard self.policy != .nothing, file.type != .credential, self.isWorthKeeping(file) else { return .delete }
    let canCopy = self.mayCopy && file.type == .file && file.size <= Self.copyByteCountMax
    switch self.cause {
    case .removal: return .keep
    case .truncation: return canCopy ? .copy : .delete
    case .rename, .upload, .restoration: return canCopy && (file.hasOtherNames || file.mayBeOpen) ? .copy : .keep
    }
  }

  /// Whether a file that is too large to copy is emptied by giving its name to a new inode.
  func replacesInsteadOfEmptying(_ file: File) -> Bool {
    self.policy != .nothing && file.type == .file && file.size > Self.copyByteCountMax && !file.hasOtherNames
      && !file.mayBeOpen && self.isWorthKeeping(file)
  }

  private func isWorthKeeping(_ file: File) -> Bool {
    if file.isHeld { return false }
    let isOwn: Bool =
      self.ownContentToken.map { file.type == .directory || $0 == file.contentToken?.description } ?? true
    let isTemporary: Bool =
      self.minimumAge > 0 && file.age < self.minimumAge && isOwn && !file.isRenamedByOtherUser
      && (file.newestVersionAge == nil || file.isRebuilt)
    let isShort = self.isForMount && file.type == .file && file.size <= Self.lockFileByteCountMax
    let isDocument = file.age >= Self.closedLockFileAgeMax || file.size > 0 && file.newestVersionAge != nil
    let isLock = isShort && (file.mayBeOpen || !isDocument && (isOwn || file.size == 0))
    switch self.cause {
    case .restoration: return true
    case .removal:
      // The program expects that the number of names falls, and the content stays available.
      if isLock || self.minimumAge > 0 && file.hasOtherNames { return false }
      return !isTemporary
    case .truncation:
      // Truncating a file does not change when it was created, so the newest version limits the number of copies.
      let isRepeated: Bool =
        self.minimumAge > 0 && isOwn && max(file.newestVersionAge ?? .max, file.contentAge) < self.minimumAge
      return file.size > 0 && !isTemporary && !(isShort && isOwn) && !isRepeated
    case .upload: return file.size > 0
    case .rename:
      return self.policy == .withContents || file.type != .directory && file.size > 0 && !isTemporary && !isLock
    }
  }
}
