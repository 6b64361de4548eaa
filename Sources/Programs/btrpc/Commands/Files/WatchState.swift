// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trees
internal import BlocktreeClient
internal import Trust

/// The file by which several machines run the command of a watch only once. The machine that runs the command has a
/// lock on this file. It contains the position after the last change that was handled.
final class WatchState: Sendable {
  /// How often to store the position while nothing changes. Each write costs a commit in the domain.
  private static let idleWriteInterval = Duration.seconds(300)
  /// The start of the file's name in a watched shared folder.
  private static let innerPrefix: String = ".btrpc-watch."

  let client: Client
  let path: String
  private let lastWrite = Mutex<ContinuousClock.Instant?>(nil)
  /// The position that this machine has read or written last, and one whose write may have failed.
  private let ownPositions = Mutex<[WatchPosition?]>([])

  init(client: Client, path: String) { (self.client, self.path) = (client, path) }

  /// The default path of the file: next to the watched path, with a digest of the command in its name. Nil for the root
  /// directory.
  static func defaultFilePath(nextTo watched: RemotePath, _ command: [String], recursive: Bool) -> RemotePath? {
    guard let name = watched.name else { return nil }
    // A name can have 255 bytes.
    let shortened = String(decoding: name.utf8.prefix(200), as: UTF8.self).filter { $0 != "\u{FFFD}" }
    return watched.renamed(".btrpc-watch-\(shortened)-\(self.digest(command, recursive: recursive))")
  }

  /// Chooses the file. A shared folder contains it, because the members may have no access above the folder. An
  /// existing file next to the folder stays in use.
  static func filePath(
    for watched: RemotePath, _ command: [String], recursive: Bool, acceptsAbsence: Bool, _ client: Client
  ) async throws -> RemotePath? {
    guard let outer = self.defaultFilePath(nextTo: watched, command, recursive: recursive) else { return nil }
    do {
      _ = try await client.stat(outer.text)
      return outer
    } catch let error as BlocktreeError where LookupFailure(error) != .unknown {
      if acceptsAbsence, try await !client.exists(watched.text) { return outer }
      guard try await client.stat(watched.text).share != nil, try await client.access(to: watched.text).callerMayWrite
      else { return outer }
      return watched.appending(self.innerPrefix + self.digest(command, recursive: recursive))
    }
  }

  /// Whether a path names such a file in a shared folder. Its changes must run no command, because each run changes it.
  static func isInnerFile(_ path: String) -> Bool {
    path.utf8.split(separator: UInt8(ascii: "/")).last?.starts(with: self.innerPrefix.utf8) ?? false
  }

  private static func digest(_ command: [String], recursive: Bool) -> String {
    let job: String = ([recursive ? "recursive" : ""] + command).joined(separator: "\0")
    return String(Digest32(sha256: Array(job.utf8)).description.prefix(8))
  }

  /// Reads the stored position after this machine has got the lock.
  ///
  /// - Returns: also whether no other machine has handled changes since this one had the lock.
  func begin() async throws -> (position: WatchPosition?, isOwn: Bool) {
    let position = try await self.read()
    self.lastWrite.withLock { $0 = nil }
    return self.ownPositions.withLock { own in
      defer { own = [position] }
      return (position, own.contains(position))
    }
  }

  /// The stored position; nil if no change was handled yet.
  private func read() async throws -> WatchPosition? {
    let text = String(decoding: try await self.client.readBytes(self.path).bytes, as: UTF8.self)
    guard let line = text.split(separator: "\n").first else { return nil }
    guard let position = WatchPosition(String(line)) else {
      throw CommandFailure("\(self.path) is not a file of 'btrpc watch'")
    }
    return position
  }

  /// Stores the position after changes that were handled.
  ///
  /// - Parameter hasRun: whether the command has run since the last call.
  func storePosition(_ position: WatchPosition, hasRun: Bool) async throws {
    if !hasRun, let last = self.lastWrite.withLock({ $0 }), .now - last < Self.idleWriteInterval { return }
    self.ownPositions.withLock { $0 = $0.suffix(1) + [position] }
    // Write in place, because replacing the file would lose the lock. All positions have the same length.
    try await self.client.writeBytes(Array("\(position)\n".utf8), to: self.path, .at(offset: 0))
    self.lastWrite.withLock { $0 = .now }
  }
}
