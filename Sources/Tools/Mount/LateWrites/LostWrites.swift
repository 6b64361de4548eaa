// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
private import Support
internal import Trust

/// The writes that have failed after a mount had accepted them. Decides which later calls fail because of them.
struct LostWrites: Sendable {
  enum Remains: Sendable {
    /// The file has not got its name, which may belong to another client's file. Unless it is stored under another
    /// name, it has a placeholder: an empty file that only its writers see, so that they can remove it.
    case nameless(placeholder: FileInfo?)
    /// The file lacks at least these bytes; nil if their place is unknown.
    case incomplete(Range<UInt64>?)
    /// No incomplete file is left.
    case nothing
  }

  private struct Loss {
    let failure: MountErrno
    /// Nil for all places.
    var path: TreePath?
    /// Finds the loss after another client has renamed the directory.
    var directory: FileID?
    var remains: Remains
    /// These programs must not remove or replace other files.
    var writers: Set<CallingProgram> = []
    /// The writers whose child has discarded the file, as `rm` does for a shell.
    var discardingParents: Set<CallingProgram> = []
    /// The programs whose sync has failed because of this loss.
    var informed: Set<CallingProgram> = []
    /// Syncs at and above this depth need not report the loss again; nil if no sync has reported it.
    var reportedDepth: Int?

    var isNameless: Bool { if case .nameless = self.remains { true } else { false } }
    var placeholder: FileInfo? { if case .nameless(let info) = self.remains { info } else { nil } }
    var hasRemains: Bool { if case .nothing = self.remains { false } else { true } }

    /// A child's removal alone does not show that the writer knows of the loss.
    mutating func releaseParentsIfReported() {
      if self.reportedDepth != nil { self.writers.subtract(self.discardingParents) }
    }

    func isAtOrBelow(_ place: PathAndFileID) -> Bool {
      if let known = place.knownFile, known.name == nil, known.file == self.directory { return true }
      return self.path.map(place.path.isSameOrAncestor) ?? true
    }
  }

  static let countMax: Int = 4_096

  /// The key nil stands for all losses beyond the limit.
  private var losses: [FileID?: Loss] = [:]
  private var writingPrograms: Set<CallingProgram> = []
  /// Stays set, because the program that gets an error may ignore it.
  private(set) var hasEverFailed: Bool = false
  var lockFiles: LockFiles = LockFiles()

  var isEmpty: Bool { self.losses.isEmpty }

  func failure(ofNameless file: FileID, at path: TreePath) -> MountErrno? {
    self.losses[file].flatMap { $0.isNameless && $0.path == path ? $0.failure : nil }
  }

  func placeholder(of file: FileID) -> FileInfo? { self.losses[file]?.placeholder }

  func placeholder(at path: TreePath, writtenBy writer: CallingProgram) -> FileInfo? {
    self.losses.values.first { $0.isNameless && $0.path == path && $0.writers.contains(writer) }?.placeholder
  }

  // MARK: Recording

  mutating func recordWriter(_ program: CallingProgram) { self.writingPrograms.add(program) }

  mutating func record(
    _ failure: MountErrno, of file: FileID, at place: PathAndFileID?, leaving remains: Remains,
    writers: Set<CallingProgram>
  ) {
    self.hasEverFailed = true
    if self.losses.count >= Self.countMax {
      self.losses = self.losses.filter { $1.reportedDepth == nil || !$1.writers.allSatisfy(\.hasEnded) }
    }
    let key: FileID? = self.losses[file] != nil || self.losses.count < Self.countMax ? file : nil
    var loss: Loss = Loss(failure: failure, remains: remains)
    if key != nil { (loss.path, loss.directory) = (place?.path, place?.knownFile?.file) }
    if let former = self.losses[key] {
      loss.writers = former.writers
      if case .incomplete(let old?) = former.remains, case .incomplete(let new) = remains {
        loss.remains = .incomplete(new.map { min(old.lowerBound, $0.lowerBound)..<max(old.upperBound, $0.upperBound) })
      } else if former.hasRemains {
        loss.remains = former.remains
      }
    }
    for writer in writers { loss.writers.add(writer) }
    self.losses[key] = loss
  }

  /// Returns whether the file had a placeholder.
  mutating func removePlaceholder(of file: FileID) -> Bool {
    guard self.placeholder(of: file) != nil else { return false }
    self.losses[file]?.remains = .nameless(placeholder: nil)
    return true
  }

  /// Notes that a program has removed, emptied or replaced a file. If the program has written the file itself, it no
  /// longer relies on the lost content.
  mutating func recordDiscard(of file: FileID?, at path: TreePath, by program: CallingProgram) {
    for case (let key?, var loss) in self.losses
    where key == file || loss.path == path && (loss.isNameless || !loss.hasRemains) {
      loss.remains = .nothing
      if loss.writers.remove(program) != nil { loss.reportedDepth = .max }
      loss.discardingParents.formUnion(loss.writers.filter(program.isChild))
      loss.releaseParentsIfReported()
      self.losses[key] = loss.writers.isEmpty && loss.reportedDepth != nil ? nil : loss
    }
  }

  /// Forgets a loss if the writer knows of it, and writes the bytes again or cuts them off, as databases do.
  mutating func recordChange(of range: Range<UInt64>, in file: FileID, by program: CallingProgram) {
    guard var loss = self.losses[file], case .incomplete(let missing?) = loss.remains,
      range.contains(missing.lowerBound), loss.writers == [program], loss.informed.contains(program)
    else { return }
    loss.remains = .incomplete(min(range.upperBound, missing.upperBound)..<missing.upperBound)
    self.losses[file] = range.upperBound < missing.upperBound ? loss : nil
  }

  mutating func recordRename(_ old: TreePath, to new: PathAndFileID, exchanges: Bool) {
    let moves: [(from: TreePath, to: TreePath)] = [(old, new.path)] + (exchanges ? [(new.path, old)] : [])
    for (key, loss) in self.losses {
      guard let path = loss.path, let move = moves.first(where: { $0.from.isSameOrAncestor(of: path) }) else {
        continue
      }
      self.losses[key]?.path = try? TreePath(move.to.components + path.components.dropFirst(move.from.depth))
      if path == old { self.losses[key]?.directory = new.knownFile?.file }
    }
  }

  // MARK: Refusing

  /// The error for a program that removes, shortens or replaces a file: the file may be the source of a lost write.
  func failure(ofDiscarding file: FileID?, by program: CallingProgram) -> MountErrno? {
    if let file, self.losses[file]?.writers.contains(program) == true { return nil }
    return self.losses.values.first { $0.writers.contains(program) }?.failure
  }

  /// The error for giving an incomplete file or tree a new name. After a report, it can get an unused name.
  func failure(ofNaming file: FileID?, at place: PathAndFileID, replaces: Bool) -> MountErrno? {
    if let file, let loss = self.losses[file], loss.hasRemains, replaces, !loss.isNameless { return loss.failure }
    return self.losses.first { key, loss in
      loss.hasRemains && loss.reportedDepth == nil && (key == file || loss.isAtOrBelow(place))
    }?.value.failure
  }

  // MARK: Reporting

  /// The error for `fsync` of a directory. A program that syncs its own files leaves other programs' losses unreported.
  mutating func report(below place: PathAndFileID, to program: CallingProgram) -> MountErrno? {
    self.report(to: program, depth: place.path.depth, countsForAll: !self.writingPrograms.contains(program)) {
      $1.isAtOrBelow(place)
    }
  }

  /// The error for `fsync` of a file. After a collision, the program may have opened another file by the same name.
  mutating func report(of file: FileID?, at path: TreePath, to program: CallingProgram) -> MountErrno? {
    self.report(to: program, depth: path.depth, countsForAll: false) { key, loss in
      key == nil ? loss.reportedDepth == nil : key == file && loss.hasRemains || loss.path == path && loss.isNameless
    }
  }

  private mutating func report(
    to program: CallingProgram, depth: Int, countsForAll: Bool, where isMeant: (FileID?, Loss) -> Bool
  ) -> MountErrno? {
    var failure: MountErrno?
    for (key, var loss) in self.losses where isMeant(key, loss) && !loss.informed.contains(program) {
      let isWriter: Bool = loss.writers.contains(program)
      guard isWriter || depth > loss.reportedDepth ?? -1 else { continue }
      loss.informed.add(program)
      // After the first report, each further depth gets one.
      if isWriter || countsForAll || loss.reportedDepth != nil { loss.reportedDepth = isWriter ? .max : depth }
      loss.releaseParentsIfReported()
      (failure, self.losses[key]) = (loss.failure, loss)
    }
    return failure
  }
}

/// The ``LostWrites`` of a mount, shared by the parts that store writes.
final class SharedLostWrites: Sendable {
  private let losses: Mutex<LostWrites> = Mutex(LostWrites())

  func with<Value: Sendable>(_ body: (inout LostWrites) -> Value) -> Value { self.losses.withLock { body(&$0) } }
}

extension MountErrno {
  /// The error that a later call gets for a delayed change. Programs and the kernel retry or ignore other numbers.
  init(late error: any Error) {
    let number: Int32 = MountErrno(error).errorNumber
    self.init([ENOSPC, EDQUOT].contains(number) ? number : EIO, "a delayed change has failed")
  }
}

/// The files that programs have created with `O_EXCL`, and have not written to. They are not the source of a write.
struct LockFiles: Sendable {
  private static let countMax: Int = 4_096

  private var creators: [FileID: CallingProgram] = [:]

  func creator(of file: FileID) -> CallingProgram? { self.creators[file] }

  mutating func recordCreation(of file: FileID, by program: CallingProgram) {
    // A forgotten file is protected like any other.
    if self.creators.count >= Self.countMax { self.creators = [:] }
    self.creators[file] = program
  }

  mutating func forget(_ file: FileID) { self.creators[file] = nil }
}
