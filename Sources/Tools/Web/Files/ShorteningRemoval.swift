// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient

/// Moves a file to the trash, under a shorter name if its own is too long. File managers cannot skip the trash.
struct ShorteningRemoval: Sendable {
  let client: Client

  // With the eight bytes between them, these fit into the 215 bytes that the trash takes.
  private static let startByteCountMax: Int = 180
  private static let endByteCountMax: Int = 24

  func discard(_ path: RemotePath, _ kind: RemovalKind, withContents: Bool) async throws {
    try await self.shorteningIfNecessary(path) { path, _ in
      try await self.client.discard(path.text, kind, withContents: withContents)
    }
  }

  /// Fails with `fileChanged` unless the file is still as described.
  func discard(_ path: RemotePath, ifStill info: FileInfo) async throws {
    try await self.shorteningIfNecessary(path) { path, renamed in
      // The rename itself raises the version by one. After any other change, the old version makes the removal fail.
      let version = renamed?.version == info.version &+ 1 ? info.version &+ 1 : info.version
      try await self.client.remove(
        path.text, ifStill: info.id, version: version, token: info.contentToken, toTrash: true)
    }
  }

  private func shorteningIfNecessary(
    _ path: RemotePath, _ remove: (RemotePath, _ renamed: FileInfo?) async throws -> Void
  ) async throws {
    do {
      try await remove(path, nil)
    } catch let error as BlocktreeError where error.isNameTooLongForTrash {
      guard let name = path.name, let short = path.parent?.appending(Self.shortened(name)) else { throw error }
      let renamed = try await self.client.rename(path.text, to: short.text, replaces: false)
      do { try await remove(short, renamed) } catch {
        // A separate task also runs if the request was cancelled.
        _ = await Task { try await self.client.rename(short.text, to: path.text, replaces: false) }.result
        throw error
      }
    }
  }

  /// Keeps the start and the extension of a name, with a random number between them.
  private static func shortened(_ name: String) -> String {
    var (start, end) = (name[...], name[...])
    while start.utf8.count > Self.startByteCountMax { start.removeLast() }
    while end.utf8.count > Self.endByteCountMax { end.removeFirst() }
    return "\(start)-\(Int.random(in: 100_000...999_999))-\(end)"
  }
}
