// SPDX-License-Identifier: Apache-2.0

private import Glibc
private import Support

/// Recognizes the local files that a download can skip. A file that cannot be examined counts as changed. All calls
/// block.
package final class UnchangedLocalFiles: Sendable {
  /// FAT stores times in steps of this many nanoseconds.
  private static let timeStepMax: Int128 = 2_000_000_000

  private let written: OverwriteProtectedFiles
  private let storedTime: @Sendable (Timestamp, _ beside: String) throws -> Timestamp
  /// Nanoseconds, by device.
  private let timeSteps: Mutex<[UInt64: Int128]> = Mutex([:])
  /// The original of each local file that has several names.
  private let originals: Mutex<[LocalFile.Identity: FileID]> = Mutex([:])

  /// - Parameter storedTime: the time that the disk of a file stores instead of a given one.
  package init(
    written: OverwriteProtectedFiles, storedTime: @escaping @Sendable (Timestamp, String) throws -> Timestamp
  ) {
    self.written = written
    self.storedTime = storedTime
  }

  package convenience init(written: OverwriteProtectedFiles) {
    self.init(written: written) { time, path in
      let trial: ArrivingFile = try ArrivingFile(for: path, LocalWriteOptions(isNamed: false))
      defer { trial.removeTemporaryFile() }
      return try trial.storedTime(for: time)
    }
  }

  /// Accepts a file of the original's size and time as its copy, and gives it the original's permissions.
  ///
  /// - Parameter isNamed: see ``LocalWriteOptions/isDestinationExplicit``.
  package func keepFile(_ destination: String, as info: FileInfo, isNamed: Bool) -> Bool {
    guard let (path, local, mode) = self.match(destination, with: info, isNamed: isNamed) else { return false }
    return self.claim(path, local, isNamed: isNamed) {
      mode == local.mode.rawValue || LocalFile.withPath(path) { fchmodat(AT_FDCWD, $0, mode, AT_SYMLINK_NOFOLLOW) } == 0
    }
  }

  /// The file that ``keepFile(_:as:isNamed:)`` would accept, and the permissions that it would get.
  package func match(_ destination: String, with info: FileInfo, isNamed: Bool) -> (
    path: String, file: LocalFile.Description, mode: UInt32
  )? {
    guard let path = isNamed ? try? LocalFileDestination(destination, followsLinks: true).path : destination,
      let local = try? LocalFile.describe(path), local.kind == .file, local.size == info.size,
      self.hasTime(of: info, local, at: path)
    else { return nil }
    let former: UInt32 = UInt32(local.mode.rawValue)
    let mode: UInt32 = LocalFile.localMode(info.mode, ofGroup: local.group, former: former)
    if local.linkCount == 1 { return (path, local, mode) }
    // Further names, such as those in a snapshot, must keep their permissions.
    guard mode == former else { return nil }
    // A named file is overwritten in place, so a copy would not separate its names.
    guard isNamed || self.assign(local.identity, to: info.id) else { return nil }
    return (path, local, mode)
  }

  /// Returns false if the local file is already the copy of another file, as after a hard link was split.
  private func assign(_ local: LocalFile.Identity, to original: FileID) -> Bool {
    self.originals.withLock { originals in
      if originals[local] == nil { originals[local] = original }
      return originals[local] == original
    }
  }

  /// Accepts a symbolic link with the original's target and time as its copy.
  package func keepSymbolicLink(_ path: String, to target: String, as info: FileInfo) -> Bool {
    guard let local = try? LocalFile.describe(path), self.hasTime(of: info, local, at: path),
      (try? LocalFile.readSymbolicLink(path))?.utf8.elementsEqual(target.utf8) == true
    else { return false }
    return self.claim(path, local)
  }

  /// Accepts a path that is already another name of a file.
  package func keepLink(_ path: String, to first: String) -> Bool {
    guard let local = try? LocalFile.describe(path), local.identity == (try? LocalFile.describe(first).identity) else {
      return false
    }
    return self.claim(path, local)
  }

  private func claim(
    _ path: String, _ local: LocalFile.Description, isNamed: Bool = false, adjust: () -> Bool = { true }
  ) -> Bool {
    // A named file is overwritten in place, which would change all its names.
    let coversAllNames: Bool = isNamed || local.linkCount == 1
    return (try? self.written.claimUnchanged(path, local.identity, coversAllNames: coversAllNames, adjust)) == true
  }

  private func hasTime(of info: FileInfo, _ local: LocalFile.Description, at path: String) -> Bool {
    let lost: Int128 = info.modified.sinceEpoch - local.modified.sinceEpoch
    guard !info.isStale, (0..<Self.timeStepMax).contains(lost) else { return false }
    return lost == 0 || lost < self.timeStep(of: local.identity.device, at: path)
  }

  /// Measures the step, because a round time alone does not show that the disk has rounded it.
  private func timeStep(of device: UInt64, at path: String) -> Int128 {
    self.timeSteps.withLock { steps in
      if let known = steps[device] { return known }
      let time: Timestamp = Timestamp(seconds: 1_000_000_001, fraction: 999_999_999)
      guard let stored = try? self.storedTime(time, path) else { return 1 }
      let measured: Int128 = time.sinceEpoch - stored.sinceEpoch + 1
      let step: Int128 = measured <= Self.timeStepMax ? measured : 1
      steps[device] = step
      return step
    }
  }
}
