// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Reads whichever file has a path at that moment. Each read gets one whole version, even if the file is replaced.
struct FileSource: Sendable {
  let client: Client
  let path: String
  /// For the visitor of a link: the only file that may be read, because the path may lead out of the link by now.
  var linkedID: FileID?

  private static let attemptCountMax: Int = 32

  /// See ``Client/read(_:from:count:_:)``.
  func read<Value: Sendable>(
    from offset: UInt64 = 0, count: UInt64? = nil, _ body: @Sendable @escaping (FileReader) async throws -> Value
  ) async throws -> Value {
    try await self.client.read(self.path, from: offset, count: count) { file in
      try self.requireLinked(file.info)
      return try await body(file)
    }
  }

  /// The present version. Throws if the client may not read it.
  func readableInfo() async throws -> FileInfo {
    let info: FileInfo = try await self.client.readBytes(self.path, count: 1).info
    try self.requireLinked(info)
    return info
  }

  private func requireLinked(_ info: FileInfo) throws(BlocktreeError) {
    guard self.linkedID == nil || self.linkedID == info.id else {
      throw BlocktreeError(code: .aborted, reason: .busy, message: "The file was replaced.")
    }
  }

  /// Calls `body` with a file that was found in a link. If that fails, and `find` then gets another file, calls it
  /// again with that one.
  static func followingReplacements<Value>(
    of first: PathAndFileID, find: () async throws -> PathAndFileID, _ body: (PathAndFileID) async throws -> Value
  ) async throws -> Value {
    var file: PathAndFileID = first
    for _ in 1..<Self.attemptCountMax {
      do { return try await body(file) } catch let error as BlocktreeError where !error.isUnanswered {
        let present: PathAndFileID = try await find()
        guard present.knownFile != file.knownFile else { throw error }
        file = present
      }
    }
    return try await body(file)
  }
}

extension BlocktreeError {
  fileprivate var isUnanswered: Bool { self.code == .unavailable || self.code == .deadlineExceeded }
}
