// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
internal import Trust

/// The result of a write to a path that the caller has not examined.
package enum OptimisticWriteOutcome: Sendable {
  case written(FileInfo)
  /// The path is a directory. Nothing was written.
  case isDirectory
  /// The write was refused for another reason. Nothing was written, so the caller may write again.
  case refused
  /// The write must not be repeated: it may have been applied, or its retries have used up the time limit.
  case failed(BlocktreeError)
}

extension Client {
  /// Writes a whole file of at most 1 MiB, and tells whether another write may follow a failure.
  ///
  /// - Throws: if no process serves the path at present, so that a read would fail, too.
  package func writeOptimistically(
    _ bytes: [UInt8], to path: String, mode: FileMode
  ) async throws -> OptimisticWriteOutcome {
    guard let path = try? TreePath(parsing: self.treePath(path)) else { return .refused }
    if self.isKnownDirectory(path) { return .isDirectory }
    let write = Blocktree_V1_WriteRequest.with {
      $0.header = .init(path.description, .replace, mode: mode, modified: nil)
      self.applyTrashOptions(to: &$0.header)
      $0.data = Data(bytes)
    }
    var mayHaveTakenEffect = false
    do {
      let response = try await self.core.performRouted(FileRequest(call: write), timeout: self.timeout) {
        request, attempt in
        defer { mayHaveTakenEffect = mayHaveTakenEffect || attempt.clusterCallState.mayHaveTakenEffect }
        return try await Self.perform(request, in: &attempt)
      }
      guard case .info(let info) = response.result, let info = try? FileInfo(info) else {
        return .failed(.malformedAnswer("info"))
      }
      return .written(info)
    } catch let error as BlocktreeError {
      // If the profile names only an address, the client has learned its cluster's directory just now.
      if self.isKnownDirectory(path) { return .isDirectory }
      if mayHaveTakenEffect { return .failed(error) }
      switch error.reason {
      case .isDirectory: return .isDirectory
      case .busy, .generationFrozen, .parentUnreachable: return .failed(error)
      case .credentialRefused: throw error
      default: break
      }
      switch error.code {
      case .unavailable, .deadlineExceeded: throw error
      case .unknown, .internalError, .cancelled, .dataLoss: return .failed(error)
      default: return .refused
      }
    }
  }

  /// Whether a path is at or above the directory of a known cluster. A write to such a path goes to the parent cluster,
  /// which may be unreachable while the files below it can be written.
  private func isKnownDirectory(_ path: TreePath) -> Bool {
    self.core.next(RouteSearch(path), .files).map { path.isSameOrAncestor(of: $0.cluster.home) } ?? false
  }
}
