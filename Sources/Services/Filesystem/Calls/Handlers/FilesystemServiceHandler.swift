// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import SwiftProtobuf
package import Traces
package import Transport
package import Trust

/// The implementations of the rows in the ``OperationTable``. Each converts its request to domain types, and calls a
/// feature.
package struct FilesystemServiceHandler: Sendable {
  let parts: FilesystemParts
  var filesystem: Filesystem { self.parts.core }
  var runner: OperationRunner { OperationRunner(core: self.filesystem) }
  let openFiles: OpenFiles
  let bootstrapInfo: BootstrapInfo
  /// Nil if tracing is off.
  let traces: TraceRecorder?
  /// Is notified of session operations.
  let sessionOperationObserver: (any OperationObserver)?

  /// The information that a new process needs to find the domain.
  package struct BootstrapInfo: Sendable {
    package let rootCertificate: [UInt8]
    /// Processes to connect to first, with "host:port" addresses.
    package let startFrom: @Sendable () -> [(path: TreePath, addresses: [String])]
    /// The statements that a new profile or node starts with.
    let news: (@Sendable () -> Blocktree_V1_TrustNews)?

    package init(
      rootCertificate: [UInt8], startFrom: @escaping @Sendable () -> [(path: TreePath, addresses: [String])],
      news: (@Sendable () -> Blocktree_V1_TrustNews)? = nil
    ) {
      self.news = news
      self.rootCertificate = rootCertificate
      self.startFrom = startFrom
    }
  }

  package init(
    _ parts: FilesystemParts, _ openFiles: OpenFiles, introduction: BootstrapInfo, traces: TraceRecorder? = nil,
    watch: (any OperationObserver)? = nil
  ) {
    self.parts = parts
    self.openFiles = openFiles
    self.bootstrapInfo = introduction
    self.traces = traces
    self.sessionOperationObserver = watch
  }

  /// A session changes no file, so a follower checks the caller meanwhile.
  func openSession(_ request: Blocktree_V1_FilesystemServiceOpenSessionRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_FilesystemServiceOpenSessionResponse
  {
    let owner: TreePath = try OperationContext(caller: call.caller).writingPrincipal()
    // The check waits for the end of an election.
    if self.filesystem.role.isInElection { try await self.runner.confirmWriter(call) }
    async let opening: Result<[UInt8], FilesystemError> = self.newSession(of: owner)
    try await self.runner.confirmWriter(call)
    let session: [UInt8] = try await opening.get()
    try self.runner.confirmCaller(call)
    return .with { $0.session = Data(session) }
  }

  private func newSession(of owner: TreePath) async -> Result<[UInt8], FilesystemError> {
    do { return .success(try await self.filesystem.openSession(owner: owner)) } catch { return .failure(error) }
  }

  func cancelOperation(_ request: Blocktree_V1_CancelOperationRequest, _ call: Invocation)
    async throws(FilesystemError) -> Blocktree_V1_CancelOperationResponse
  {
    let principal: TreePath = try OperationContext(caller: call.caller).writingPrincipal()
    guard let operation = try? OperationID(request.cancelled) else { throw .invalid(field: "cancelled") }
    let wasApplied: Bool = try await self.filesystem.results.cancel(operation, of: principal)
    return .with { $0.wasApplied = wasApplied }
  }

  /// Makes a change whose retry succeeds even if its path no longer leads to the file.
  func applyOnce(
    _ request: OperationContext, at path: FileReference, type: FileType = .file,
    _ body: (OperationContext, FileReference) async throws(FilesystemError) -> FileInfo
  ) async throws(FilesystemError) -> FileInfo {
    do throws(FilesystemError) { return try await body(request, path) } catch {
      return try await RepeatedOperation(request, at: path, type: type, in: self.filesystem).answer(insteadOf: error)
    }
  }
}
