// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Keeps a login from locking other people out of files that it may not write itself.
enum DAVLockRights {
  /// Whether the client may write the file, or create it if it does not exist.
  static func mayLock(_ path: WebPath, _ client: Client) async throws -> Bool {
    for place in [path, path.parent ?? .root] {
      do { return try await client.access(to: place.text).callerMayWrite } catch let error as BlocktreeError {
        if error.code == .permissionDenied || error.reason == .credentialRefused { return false }
        if error.reason != .notFound || place != path { throw error }
      }
    }
    return false
  }
}
