// SPDX-License-Identifier: Apache-2.0

internal import Support
package import Trust

/// Reads a credential file from the cluster that stores it.
package protocol CredentialSource: Sendable {
  /// Returns the present credential file at a path, and how long it may be cached; nil when it does not exist.
  ///
  /// - Throws: when no process that can answer was reached.
  func readCredential(_ path: TreePath) async throws -> (file: [UInt8], lifetime: Duration)?
}

/// Caches confirmed principals of other clusters in this process, for all checks of permissions.
package protocol RemotePrincipalRecorder: Sendable {
  /// Adds a principal that is confirmed for this time.
  func recordPrincipal(_ file: VerifiedCredentialFile, for lifetime: Duration)
  /// Removes a principal that is no longer confirmed.
  func remove(_ path: TreePath)
}

/// Confirms callers whose credential files other clusters store. It requests the file, verifies it, compares the key,
/// and records how long the principal is confirmed.
///
/// ``run()`` reads the files. ``PrincipalConfirmationStateMachine`` has the rules and limits.
package final class RemotePrincipalConfirmer: Sendable {
  package typealias Waiter = CheckedContinuation<ConfirmationStatus, Never>

  private struct State {
    var machine: PrincipalConfirmationStateMachine<Waiter>
    var lastWaiterID: UInt64 = 0
    var isStopped = false
  }

  private let source: any CredentialSource
  private let remotePrincipals: any RemotePrincipalRecorder
  private let verifier: ChainVerifier
  private let confirmationNanosecondsMax: Int64
  private let now: @Sendable () -> Int64
  private let state: Mutex<State>
  /// Paths whose credential files ``run()`` must read. Holds each path at most once, because `state.machine` starts
  /// only one lookup for a path at a time.
  private let pathsToLookUp: AsyncStream<TreePath>
  private let pathsToLookUpContinuation: AsyncStream<TreePath>.Continuation

  /// The timeout for reading one file, with all redirects. Longer than it takes to detect that a process does not
  /// answer.
  private static let timeout = Duration.seconds(8)

  /// - Parameters:
  ///   - source: reads credential files.
  ///   - remotePrincipals: records confirmed principals.
  ///   - home: the directory that this process's cluster serves.
  ///   - now: nanoseconds on a clock that never goes back.
  package init(
    source: any CredentialSource, remotePrincipals: any RemotePrincipalRecorder, verifier: ChainVerifier,
    home: TreePath = .root, limits: PrincipalConfirmationLimits = .init(), now: @escaping @Sendable () -> Int64
  ) {
    self.source = source
    self.remotePrincipals = remotePrincipals
    self.verifier = verifier
    self.confirmationNanosecondsMax = limits.lifetimeMax
    self.now = now
    self.state = Mutex(State(machine: PrincipalConfirmationStateMachine(limits, home: home)))
    (self.pathsToLookUp, self.pathsToLookUpContinuation) = AsyncStream.makeStream(of: TreePath.self)
  }

  /// Reads the requested credential files until the task is cancelled. Waiting callers then get `unreachable`. Call it
  /// once.
  package func run() async {
    await withTaskCancellationHandler {
      await withDiscardingTaskGroup { group in
        for await path in self.pathsToLookUp {
          group.addTask { await self.runLookup(path) }
        }
      }
    } onCancel: {
      self.stop()
    }
    self.stop()
  }

  /// Returns whether the credential file at a principal's path has this key. The certificates must already be verified.
  /// Waits for an answer, which needs ``run()``.
  package func confirm(_ credential: VerifiedCredential) async -> ConfirmationStatus {
    let id = self.state.withLock { state in
      state.lastWaiterID += 1
      return state.lastWaiterID
    }
    let path = credential.path
    return await withTaskCancellationHandler {
      await withCheckedContinuation { waiter in
        let answer = self.state.withLock { state in
          state.isStopped
            ? .now(.unreachable) : state.machine.requestStatus(path, credential.keyID, id, waiter, now: self.now())
        }
        switch answer {
        case .now(let standing): waiter.resume(returning: standing)
        case .wait(let asks): if asks { self.pathsToLookUpContinuation.yield(path) }
        case .confirmedNeedsRefresh:
          self.pathsToLookUpContinuation.yield(path)
          waiter.resume(returning: .confirmed)
        }
        // If the task was cancelled before it was registered as a waiter, the handler below has found nothing to
        // cancel.
        if Task.isCancelled { self.cancel(path, id) }
      }
    } onCancel: {
      self.cancel(path, id)
    }
  }

  /// Refreshes the confirmation of a principal that has an open connection, but makes no calls now.
  ///
  /// - Returns: whether the connection must be closed, because the confirmation has expired or the principal was
  ///   refused.
  package func hasLostConfirmation(_ credential: VerifiedCredential) -> Bool {
    let now = self.now()
    let (asks, hasLapsed) = self.state.withLock { state in
      guard !state.isStopped else { return (false, false) }
      return (
        state.machine.claimDueLookup(credential.path, credential.keyID, now: now),
        state.machine.mustDisconnect(credential.path, credential.keyID, now: now)
      )
    }
    if asks { self.pathsToLookUpContinuation.yield(credential.path) }
    return hasLapsed
  }

  /// The number of credential files that are being read.
  package var concurrentLookupCount: Int { self.state.withLock { $0.machine.runningLookupCount } }

  private func runLookup(_ path: TreePath) async {
    let found = await self.readVerifiedCredential(path)
    // Take the time before the principal is recorded, so that the confirmation here does not outlast that in
    // `remotePrincipals`.
    let now = self.now()
    let outcome: CredentialLookupOutcome
    switch found {
    case .success(let (file, lifetime)?):
      outcome = .found(keyID: file.claims.keyID, lifetime: lifetime.wholeNanoseconds)
      // Record the remote principal before any waiting call continues, because permissions depend on it.
      self.remotePrincipals.recordPrincipal(file, for: lifetime)
    case .success(nil):
      outcome = .absent
      self.remotePrincipals.remove(path)
    case .failure:
      outcome = .unreachable
    }
    let told = self.state.withLock { $0.machine.finishLookup(path, outcome, now: now) }
    for (waiter, standing) in told { waiter.resume(returning: standing) }
  }

  private typealias Found = (file: VerifiedCredentialFile, lifetime: Duration)

  /// Returns the verified credential file; nil when it does not exist or does not verify.
  private func readVerifiedCredential(_ path: TreePath) async -> Result<Found?, any Error> {
    let answer: (file: [UInt8], lifetime: Duration)?
    do {
      answer = try await withTimeout(Self.timeout) { try await self.source.readCredential(path) }
    } catch {
      return .failure(error)
    }
    guard let answer, let file = try? CredentialFile(bytes: answer.file),
      let verified = try? file.verifyAsOfIssue(with: self.verifier), verified.credential.path == path
    else { return .success(nil) }
    let lifetime = min(answer.lifetime, .nanoseconds(self.confirmationNanosecondsMax))
    return .success((verified, lifetime))
  }

  private func cancel(_ path: TreePath, _ id: UInt64) {
    let waiter = self.state.withLock { $0.machine.removeWaiter(path, id) }
    // A cancelled call ignores the answer.
    waiter?.resume(returning: .unreachable)
  }

  private func stop() {
    let waiters = self.state.withLock { state in
      state.isStopped = true
      return state.machine.stop()
    }
    self.pathsToLookUpContinuation.finish()
    for waiter in waiters { waiter.resume(returning: .unreachable) }
  }
}
