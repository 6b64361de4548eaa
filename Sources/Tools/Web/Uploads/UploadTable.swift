// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
private import Support

/// Runs the upload sessions of one site, and remembers their outcomes for browsers that have missed the answer.
final class UploadTable: Sendable {
  typealias Write = @Sendable (UploadSession) async throws -> Void

  /// After this time without a request, a session returns its memory and its transfer slot.
  static let idleTimeMax: Duration = .seconds(120)
  /// Beyond this, ended sessions are forgotten. ``TransferLimiter`` limits the running ones.
  static let countMax: Int = 256

  private let sessions: Mutex<[UploadTarget: UploadSession]> = Mutex([:])
  private let begun: AsyncStream<(UploadSession, Write)>
  private let continuation: AsyncStream<(UploadSession, Write)>.Continuation

  init() { (self.begun, self.continuation) = AsyncStream.makeStream() }

  subscript(target: UploadTarget) -> UploadSession? { self.sessions.withLock { $0[target] } }

  /// Runs the writes until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask {
        await Worker("stopping idle uploads", every: Self.idleTimeMax / 4).run { _ in self.stopIdleSessions(at: .now) }
      }
      for await (session, write) in self.begun { group.addTask { await session.run { try await write(session) } } }
    }
  }

  /// Returns the target's session. Begins one if there is none, or if the last one was interrupted.
  ///
  /// - Parameters:
  ///   - checkpoint: the browser's, which counts only if the table does not know the upload.
  ///   - makeWrite: called for a new session.
  func open(_ target: UploadTarget, from checkpoint: UploadResumption.Checkpoint, _ makeWrite: () throws -> Write)
    rethrows -> UploadSession
  {
    try self.sessions.withLock { sessions in
      let former: UploadSession? = sessions[target]
      if let former {
        guard case .failure(let error) = former.outcome, UploadFailure.status(of: error) == .serviceUnavailable else {
          return former
        }
      }
      let session: UploadSession = UploadSession(
        byteCount: target.byteCount, from: former?.resumption.checkpoint ?? checkpoint)
      if case .terminated = self.continuation.yield((session, try makeWrite())) {
        session.end(.failure(UploadFailure.interrupted))
      }
      if former == nil, sessions.count >= Self.countMax,
        let oldest = sessions.lazy.filter({ $0.value.outcome != nil }).min(by: { $0.value.lastUse < $1.value.lastUse })
      {
        sessions[oldest.key] = nil
      }
      sessions[target] = session
      return session
    }
  }

  /// Stops an upload unless it is complete, and returns its ended session. Delayed requests cannot begin it again.
  func cancel(_ target: UploadTarget, at checkpoint: UploadResumption.Checkpoint) async throws -> UploadSession {
    let session: UploadSession = self.open(target, from: checkpoint) { { _ in throw UploadFailure.cancelled } }
    session.stop(.cancelled)
    try await session.waitForOutcome()
    return session
  }

  func stopIdleSessions(at now: ContinuousClock.Instant) {
    for session in self.sessions.withLock({ $0.values })
    where session.outcome == nil && now - session.lastUse >= Self.idleTimeMax {
      session.stop(.interrupted)
    }
  }
}
