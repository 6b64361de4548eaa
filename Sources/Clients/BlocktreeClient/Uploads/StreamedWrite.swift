// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

/// Routes a streamed write, and decides after each failure whether to resume it, start it again, or give up.
struct StreamedWrite: Sendable {
  /// Passes an error through the router without a retry.
  private struct FinalError: Error {
    let error: any Error
  }

  /// How often an upload starts again because its pieces are gone, or its source has changed.
  private static let restartsMax: Int = 8
  /// On a thin link, the call waits behind the data that is still in transit.
  private static let cancellationTimeout: Duration = .seconds(10)
  private static let storedBeforeChange: BlocktreeError = BlocktreeError(
    code: .failedPrecondition, message: "The file was stored, but its source has changed since; copy it again.")

  private let client: Client
  private var header: Blocktree_V1_WriteHeader
  private let sender: UploadSender
  /// A write that is never sent twice needs no operation id.
  private let needsOperationID: Bool

  /// - Parameter isWholeFile: false for a write in place, which cannot be repeated.
  init(_ header: Blocktree_V1_WriteHeader, from source: UploadSource, isWholeFile: Bool, _ client: Client) async throws
  {
    (self.client, self.header) = (client, header)
    var source: UploadSource = source
    if !isWholeFile { source.access = .once }
    let resumes: Bool
    switch source.access {
    case .fromAnyOffset: resumes = header.announcedByteCount > Client.transferByteCountMax
    case .fromStart: resumes = false
    case .once:
      // Find the right process first: without resuming, the data cannot be sent again after a redirect.
      self.header.path = try await client.core.resolveAndConnectForWriting(header.path, timeout: client.timeout)
      let wantsTokens: Bool = client.buffersUploads || client.uploadResumption != nil
      resumes = isWholeFile && wantsTokens || client.uploadResumption?.checkpoint.position ?? 0 > 0
    }
    self.sender = UploadSender(source, resumes: resumes, buffers: client.buffersUploads, client.uploadResumption)
    self.needsOperationID = resumes || source.access != .once
  }

  func run() async throws -> Blocktree_V1_FileInfo {
    guard self.sender.isBuffered else { return try await self.route() }
    return try await self.client.onEventLoop {
      try await withThrowingTaskGroup(of: Blocktree_V1_FileInfo?.self) { group in
        group.addTask { try await self.route() }
        group.addTask {
          try await self.sender.fillBuffer()
          return nil
        }
        for try await case let info? in group { return info }
        throw CancellationError()
      }
    }
  }

  private func route() async throws -> Blocktree_V1_FileInfo {
    var last: ClusterAttempt?
    do {
      return try await self.client.core.performRouted(self.header.path, timeout: nil, isMutation: true) { attempt in
        defer { last = attempt }
        do { return try await self.perform(&attempt) } catch  where !self.sender.canRetry {
          throw FinalError(error: self.sender.state.sourceError ?? self.convertRedirect(error))
        }
      }
    } catch {
      if let last, self.client.uploadResumption == nil, !last.clusterCallState.isUnreachable,
        (error as? BlocktreeError)?.code != .deadlineExceeded
      {
        await self.cancel(at: last.cluster, last.path)
      }
      let cause: any Error = (error as? FinalError)?.error ?? error
      guard let last, let failure = cause as? BlocktreeError, self.sender.state.hasSentAll else { throw cause }
      throw last.clusterCallState.finalError(failure)
    }
  }

  private func perform(_ attempt: inout ClusterAttempt) async throws -> Blocktree_V1_FileInfo {
    var header: Blocktree_V1_WriteHeader = self.header
    header.path = attempt.path
    let cluster: ClusterCaller = attempt.cluster
    guard self.needsOperationID else { return try await self.send(header, to: cluster, &attempt.clusterCallState) }
    return try await self.sendWithOperationID(header, to: cluster, &attempt.clusterCallState)
  }

  private func sendWithOperationID(
    _ header: Blocktree_V1_WriteHeader, to cluster: ClusterCaller, _ state: inout ClusterCallState
  ) async throws -> Blocktree_V1_FileInfo {
    var header: Blocktree_V1_WriteHeader = header
    self.sender.noteNewOperationID()
    return try await cluster.withOperationID(timeout: self.client.timeout, &state, for: .transfer) {
      id, state, wasRepeated in
      if let id { header.operation = id }
      do { return try await self.send(header, to: cluster, &state) } catch let error as BlocktreeError {
        wasRepeated = self.sender.state.wasRepeated
        // Calls that broke before their last message have changed no file.
        if !wasRepeated, error.isRefusal || error.reason == .redirected { state.mayHaveTakenEffect = false }
        throw error
      }
    }
  }

  private func send(
    _ header: Blocktree_V1_WriteHeader, to cluster: ClusterCaller, _ state: inout ClusterCallState
  ) async throws -> Blocktree_V1_FileInfo {
    let sender: UploadSender = self.sender
    var restartCount: Int = 0
    while true {
      do {
        // After progress, the retries begin anew with their whole timeout.
        return try await cluster.call(
          timeout: nil, &state, isReplayable: { sender.canRetry && !sender.state.hasProgressed }
        ) { connection, options in
          try await cluster.shared.lanes.run(near: connection) { try await sender.call(header, $0, options) }
        }
      } catch let error as BlocktreeError where sender.canRetry {
        state.resumesTransfer = true
        if sender.takeProgress(), error.isTransient { continue }
        if error.reason == .operationReused, restartCount > 0 { throw FinalError(error: Self.storedBeforeChange) }
        guard error.reason == .uploadGone, sender.canStartAgain, restartCount < Self.restartsMax else { throw error }
        restartCount += 1
        await self.cancel(at: cluster, header.path)
      }
    }
  }

  /// Deletes the stored pieces, even if this task is cancelled. If that fails, they expire.
  private func cancel(at cluster: ClusterCaller, _ path: String) async {
    let token: Data = self.sender.state.token
    if token.isEmpty { return }
    self.sender.forgetToken()
    await Task {
      _ = try? await cluster.call(timeout: Self.cancellationTimeout) { connection, options in
        try await connection.filesystem.cancelUpload(
          .with { ($0.path, $0.resumeToken) = (path, token) }, options: options)
      }
    }.value
  }

  /// Converts a redirect, which callers do not know, into an error that says that nothing was done and to retry.
  private func convertRedirect(_ error: any Error) -> any Error {
    guard let error = error as? BlocktreeError, error.reason == .redirected else { return error }
    return BlocktreeError(
      code: .unavailable, reason: .busy, message: "The path was moved to another cluster meanwhile.",
      metadata: ["path": self.header.path], retry: .later)
  }
}
