// SPDX-License-Identifier: Apache-2.0

/// Decides whether calls wait while no process takes them. Performs nothing.
struct ServiceOutage {
  /// Why a process takes no calls. Later cases say more about the service.
  enum Cause: Comparable {
    case unsupported
    case unreachable
    case notExposed
    case full
    /// Waiting does not help.
    case refused

    init(_ error: BlocktreeError) {
      switch error.reason {
      case .notExposed: self = .notExposed
      case .limitReached: self = .full
      case _ where error.isLastingRefusal || error.code == .notFound: self = .refused
      default: self = error.code == .unimplemented || error.isKeylessNode ? .unsupported : .unreachable
      }
    }

    /// Whether a process has judged the call.
    var isAnswer: Bool { self > .unreachable }
  }

  /// Long enough for the restart of a server.
  private static let patience: Duration = .seconds(10)
  /// Long enough for the restart of a process or its relay. These take no new calls while they wait for running ones.
  private static let processRestartTimeout: Duration = .seconds(30)

  private var hasFoundServer: Bool = false
  /// `waitStart` is nil if calls do not wait.
  private var current: (cause: Cause, waitStart: ContinuousClock.Instant?)?

  mutating func end() { (self.hasFoundServer, self.current) = (true, nil) }

  /// Records a failed search, and returns whether calls wait for the next one.
  mutating func letsCallsWait(after cause: Cause, at now: ContinuousClock.Instant) -> Bool {
    var start: ContinuousClock.Instant? = self.current?.waitStart
    // If the first search finds no server, nothing suggests a restart, and the name may be wrong.
    if self.current == nil, self.hasFoundServer || cause != .notExposed { start = now }
    // The processes are back, and exposing programs need a moment to find them.
    if self.current?.cause.isAnswer == false, cause.isAnswer { start = now }
    self.current = (cause, start)
    guard let start, cause != .refused else { return false }
    return now - start < (self.hasFoundServer && !cause.isAnswer ? Self.processRestartTimeout : Self.patience)
  }
}

extension BlocktreeError.Reason {
  /// No running server is exposed under the name. No server has got the call.
  public static let notExposed: Self = Self(rawValue: "NOT_EXPOSED")
}
