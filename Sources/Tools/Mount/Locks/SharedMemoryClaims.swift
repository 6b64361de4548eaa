// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

private import struct Synchronization.Atomic

/// Lets only one mount at a time lock a file that programs use as shared memory.
///
/// In WAL mode, SQLite maps the file `DATABASE-shm`, and relies on seeing other processes' changes at once. Each mount
/// has its own pages, so two mounts would overwrite each other's commits. FUSE does not report mappings, but SQLite
/// locks the file before it uses it.
///
/// Each mount has a random byte far beyond the end of any file. An owner of locks claims the file with a shared lock on
/// that byte, and then looks for locks on the bytes of other mounts. Two mounts that try at once may both be refused,
/// but never both succeed.
final class SharedMemoryClaims: Sendable {
  private static let allBytes: Range<UInt64> = (3 << 62)..<(7 << 61)
  private static let retryInterval: Duration = .milliseconds(200)

  private let ownByte: Range<UInt64>
  private let log: @Sendable (String) -> Void
  /// SQLite retries a hundred times, which must not fill the log.
  private let lastRefused: Mutex<FUSENode?> = Mutex(nil)

  init(log: @escaping @Sendable (String) -> Void) {
    let offset: UInt64 = UInt64.random(in: (Self.allBytes.lowerBound + 1)..<(Self.allBytes.upperBound - 1))
    (self.ownByte, self.log) = (offset..<offset + 1, log)
  }

  /// The names of the database and its log; nil unless the name is that of shared memory.
  static func filesProtected(by name: PathComponent) -> [[UInt8]]? {
    let suffix: [UInt8] = Array(KnownNames.sharedMemorySuffix.utf8)
    guard name.bytes.suffix(suffix.count).elementsEqual(suffix) else { return nil }
    let database: [UInt8] = Array(name.bytes.dropLast(suffix.count))
    return [database, database + Array("-wal".utf8)]
  }

  /// Throws EAGAIN while another mount has the file, or waits for that mount.
  ///
  /// - Parameter refresh: drops cached data that the previous mount may have changed.
  func claim<File>(
    for holder: LockTable<File>.Holder, at path: String, waits: Bool, refresh: () async throws -> Void
  ) async throws {
    if holder.hasClaim.load(ordering: .relaxed) { return }
    while try await !self.tryToClaim(holder.file) {
      let node: FUSENode = holder.owner.node
      if self.lastRefused.withLock({ $0 != node }) {
        self.lastRefused.withLock { $0 = node }
        self.log(
          "lock \(path): another mount uses this SQLite database in WAL mode; close it there, or switch it to "
            + "'PRAGMA journal_mode=DELETE'")
      }
      guard waits else { throw MountErrno(EAGAIN) }
      try await Task.sleep(for: Self.retryInterval * Double.random(in: 0.5...1.5))
    }
    do { try await refresh() } catch {
      await self.unlock(holder.file)
      throw error
    }
    holder.hasClaim.store(true, ordering: .relaxed)
  }

  /// - Parameter storeWrites: stores the mount's pending writes, which can include commits in the database's log.
  func release<File>(of holder: LockTable<File>.Holder, after storeWrites: () async -> Void) async {
    guard holder.hasClaim.exchange(false, ordering: .relaxed) else { return }
    await storeWrites()
    await self.unlock(holder.file)
  }

  private func tryToClaim<File>(_ file: ReopenableFile<File>) async throws -> Bool {
    var isAlone: Bool = true
    do {
      try await file.lock(.shared, self.ownByte, waits: false)
      for others in [
        Self.allBytes.lowerBound..<self.ownByte.lowerBound, self.ownByte.upperBound..<Self.allBytes.upperBound,
      ] where isAlone {
        isAlone = try await file.conflictingLock(against: .exclusive, others) == nil
      }
    } catch {
      await self.unlock(file)
      throw error
    }
    if !isAlone { await self.unlock(file) }
    return isAlone
  }

  /// Unlocks even if this task is cancelled. After an error, the lock ends when the file is closed.
  private func unlock<File>(_ file: ReopenableFile<File>) async {
    await Task { _ = try? await file.unlock(self.ownByte) }.value
  }
}
