// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
private import Support
internal import SwiftProtobuf

/// Lets a later write continue a failed one, even in another process with the same credential.
///
/// The source of the write must begin at the checkpoint. After a failure, the stored pieces stay until they expire, or
/// until ``Client/cancelUpload(to:token:)``.
package final class UploadResumption: Sendable {
  package struct Checkpoint: Equatable, Sendable {
    /// Empty until a process has accepted the upload.
    package let token: [UInt8]
    /// The number of durable bytes.
    package let position: UInt64

    package static let start: Checkpoint = Checkpoint(token: [], position: 0)

    package init(token: [UInt8], position: UInt64) { (self.token, self.position) = (token, position) }
  }

  private let latest: Mutex<Checkpoint>

  package init(from checkpoint: Checkpoint) { self.latest = Mutex(checkpoint) }

  package internal(set) var checkpoint: Checkpoint {
    get { self.latest.withLock { $0 } }
    set { self.latest.withLock { $0 = newValue } }
  }
}

extension Client {
  /// Deletes the stored pieces of an unfinished upload.
  package func cancelUpload(to path: String, token: [UInt8]) async throws {
    try await self.core.performRouted(self.treePath(path), timeout: self.timeout, isMutation: false) { attempt in
      let request: Blocktree_V1_CancelUploadRequest = .with { ($0.path, $0.resumeToken) = (attempt.path, Data(token)) }
      _ = try await attempt.cluster.call(timeout: self.timeout, &attempt.clusterCallState) { connection, options in
        try await connection.filesystem.cancelUpload(request, options: options)
      }
    }
  }
}
