// SPDX-License-Identifier: Apache-2.0

/// Performs file operations. To perform many at the same time, start a task for each.
///
/// Each operation is a separate call, as with ``Client``, which has the same operations.
public final class FileSession: FileOperations {
  private let client: Client

  init(_ client: Client) { self.client = client }

  public var domain: String { self.client.domain }

  public func perform(_ request: FileRequest) async throws -> FileResponse { try await self.client.perform(request) }
}

extension Client {
  /// Calls `body` with a session.
  ///
  /// ```swift
  /// try await client.withFileSession { session in
  ///   try await withThrowingTaskGroup(of: Void.self) { group in
  ///     for (name, bytes) in files {
  ///       group.addTask { try await session.writeBytes(bytes, to: "/inbox/\(name)") }
  ///     }
  ///     try await group.waitForAll()
  ///   }
  /// }
  /// ```
  public func withFileSession<Result>(_ body: (FileSession) async throws -> Result) async throws -> Result {
    try await body(FileSession(self))
  }
}
