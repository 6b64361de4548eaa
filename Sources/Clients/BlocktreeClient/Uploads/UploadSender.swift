// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
private import Support
internal import SwiftProtobuf
internal import Transport

private import struct Synchronization.Atomic

/// Makes the single calls of one streamed write, one after the other, and remembers how far they have come.
final class UploadSender: Sendable {
  struct State {
    /// Empty until a process has accepted the upload.
    var token: Data = Data()
    fileprivate var tokenPosition: UInt64 = 0
    fileprivate var receivedByteCount: UInt64 = 0
    fileprivate var sourceVersion: UploadSource.Version?
    /// Whether a source that can be read only once has sent data that no token covers, and that is not kept.
    var hasLostData: Bool = false
    /// Whether a call with the present operation id has sent all data, so that it may have been applied.
    var hasSentAll: Bool = false
    /// Whether another call has followed such a call.
    var wasRepeated: Bool = false
    /// Whether the last call has come further than all before it, or was only waiting for the source.
    var hasProgressed: Bool = false
    /// The error of the source, unless it only passed on an error of the connection.
    var sourceError: (any Error)?
  }

  private static let sourceChanged: BlocktreeError = BlocktreeError(
    code: .failedPrecondition, reason: .uploadGone,
    message: "The source of the interrupted upload has changed; start it again.")

  private let source: UploadSource
  private let resumes: Bool
  private let window: UploadWindow
  private let shared: Mutex<State>
  private let resumption: UploadResumption?
  /// Whether ``fillBuffer()`` must run beside the calls.
  let isBuffered: Bool

  /// - Parameter resumes: whether to call `Upload`. Otherwise all calls are `Write`.
  init(_ source: UploadSource, resumes: Bool, buffers: Bool, _ resumption: UploadResumption?) {
    let start: UploadResumption.Checkpoint = resumption?.checkpoint ?? .start
    (self.source, self.resumes, self.resumption) = (source, resumes, resumption)
    self.isBuffered = resumes && buffers && source.access == .once
    self.window = UploadWindow(keepsData: self.isBuffered, start: start.position)
    self.shared = Mutex(
      State(token: Data(start.token), tokenPosition: start.position, receivedByteCount: start.position))
  }

  var state: State { self.shared.withLock { $0 } }
  var readsOnce: Bool { self.source.access == .once }
  var canStartAgain: Bool { self.source.access != .once || self.window.start == 0 && self.state.sourceError == nil }
  var canRetry: Bool { self.shared.withLock { $0.sourceError == nil && !$0.hasLostData } }

  func fillBuffer() async throws {
    try await self.source.write(FileWriter { try await self.window.append($0) }, 0)
    // When the task is cancelled, an `AsyncStream` ends without an error, and the source returns early.
    try Task.checkCancellation()
    self.window.finish()
  }

  /// Makes the next call begin at the first byte.
  func forgetToken() {
    self.shared.withLock { ($0.token, $0.tokenPosition, $0.receivedByteCount) = (Data(), 0, 0) }
    self.resumption?.checkpoint = .start
  }

  func noteNewOperationID() { self.shared.withLock { ($0.hasSentAll, $0.wasRepeated) = (false, false) } }

  /// Returns whether the last call has made progress, once.
  func takeProgress() -> Bool { self.shared.withLock { exchange(&$0.hasProgressed, with: false) } }

  func call(_ header: Blocktree_V1_WriteHeader, _ connection: NodeConnection, _ options: CallOptions) async throws
    -> Blocktree_V1_FileInfo
  {
    var header: Blocktree_V1_WriteHeader = header
    header.isFirstAttempt = header.hasOperation && !self.state.hasSentAll
    self.shared.withLock { $0.wasRepeated = $0.hasSentAll }
    if header.hasOperation, self.resumes { return try await self.upload(header, connection, options) }
    return try await self.write(header, connection, options)
  }

  private func write(_ header: Blocktree_V1_WriteHeader, _ connection: NodeConnection, _ options: CallOptions)
    async throws -> Blocktree_V1_FileInfo
  {
    let response: Blocktree_V1_WriteResponse = try await connection.filesystem.write(options: options) { stream in
      try await stream.write(.with { $0.header = header })
      self.window.rewind(to: 0)
      if self.source.access == .once { self.shared.withLock { $0.hasLostData = true } }
      let sent: Atomic<UInt64> = Atomic(0)
      try await self.readSource(from: 0) { part in
        let end: UInt64 = sent.wrappingAdd(part.byteCount, ordering: .relaxed).newValue
        if self.isBuffered { self.window.confirm(upTo: end) }
        try await stream.write(.with { ($0.data, $0.zeros) = (part.data, part.trailingZeros) })
      }
      self.shared.withLock { $0.hasSentAll = true }
      try await stream.write(.with { $0.totalByteCount = sent.load(ordering: .relaxed) })
    }
    return response.info
  }

  private func upload(_ header: Blocktree_V1_WriteHeader, _ connection: NodeConnection, _ options: CallOptions)
    async throws -> Blocktree_V1_FileInfo
  {
    let start: State = self.state
    let isResumed: Bool = !start.token.isEmpty
    if !isResumed {
      let version: UploadSource.Version? = try await self.source.version()
      self.shared.withLock { $0.sourceVersion = version }
    } else if try await self.hasSourceChanged() {
      throw Self.sourceChanged
    }
    self.window.rewind(to: start.tokenPosition)
    let losesData: Bool = self.readsOnce && !self.isBuffered
    let (wasAccepted, hasChanged): (Flag, Flag) = (Flag(), Flag())
    let (firstAnswer, answered): (AsyncStream<Void>, AsyncStream<Void>.Continuation) = AsyncStream.makeStream()
    do {
      let info: Blocktree_V1_FileInfo = try await connection.filesystem.upload(options: options) { stream in
        try await stream.write(.with { ($0.header, $0.resumeToken) = (header, start.token) })
        // After an interruption, the call may reach several members that refuse it. Send them no data.
        if isResumed || losesData {
          for await _ in firstAnswer {}
          guard wasAccepted.isSet else { return }
        }
        if losesData { self.shared.withLock { $0.hasLostData = true } }
        try await self.readSource(from: start.tokenPosition) { part in
          if !self.isBuffered { try await self.window.append(part) }
          try await stream.write(.with { ($0.data, $0.zeros) = (part.data, part.trailingZeros) })
        }
        // Without the last message, the process refuses the file.
        if isResumed, try await self.hasSourceChanged() { return hasChanged.set() }
        self.shared.withLock { $0.hasSentAll = true }
        try await stream.write(.with { $0.totalByteCount = self.window.end })
      } onResponse: { response in
        defer { answered.finish() }
        var info: Blocktree_V1_FileInfo?
        for try await message in response.messages {
          wasAccepted.set()
          answered.finish()
          if message.hasInfo { info = message.info } else { try self.note(message) }
        }
        guard let info else { throw BlocktreeError.malformedAnswer("info") }
        return info
      }
      self.forgetToken()
      return info
    } catch {
      // A pipe can pause for longer than the timeout. But a process that answers with errors must not be asked forever.
      if wasAccepted.isSet, !connection.isUsable, self.window.waitsForSource {
        self.shared.withLock { $0.hasProgressed = true }
      }
      throw hasChanged.isSet ? Self.sourceChanged : error
    }
  }

  private func hasSourceChanged() async throws -> Bool {
    guard try await self.source.version() != self.state.sourceVersion else { return false }
    if self.isBuffered { self.shared.withLock { $0.sourceError = Self.sourceChanged } }
    return true
  }

  private func note(_ report: Blocktree_V1_UploadResponse) throws {
    guard report.resumeToken.isEmpty || self.window.confirm(upTo: report.storedByteCount) else {
      throw BlocktreeError.malformedAnswer("stored_byte_count")
    }
    if !report.resumeToken.isEmpty {
      self.resumption?.checkpoint = .init(token: Array(report.resumeToken), position: report.storedByteCount)
    }
    self.shared.withLock { state in
      let former: (UInt64, UInt64) = (state.tokenPosition, state.receivedByteCount)
      if !report.resumeToken.isEmpty {
        (state.token, state.tokenPosition) = (report.resumeToken, report.storedByteCount)
      }
      state.receivedByteCount = max(state.receivedByteCount, report.receivedByteCount)
      if former != (state.tokenPosition, state.receivedByteCount) { state.hasProgressed = true }
    }
  }

  private func readSource(
    from offset: UInt64, _ send: @escaping @Sendable (DataWithTrailingHole) async throws -> Void
  ) async throws {
    if self.isBuffered {
      while let part = try await self.window.next() { try await send(part) }
      return
    }
    let hasBroken: Flag = Flag()
    let writer: FileWriter = FileWriter { part in
      do { try await send(part) } catch {
        hasBroken.set()
        // The process may have answered with the reason. Then the whole write throws that answer instead of this error.
        throw try BlocktreeError(thrown: error)
      }
    }
    do {
      try await self.source.write(writer, offset)
      // A cancelled source can return early, and the process must not take its data for the whole file.
      try Task.checkCancellation()
    } catch {
      if !hasBroken.isSet, !(error is CancellationError) { self.shared.withLock { $0.sourceError = error } }
      throw error
    }
  }
}
