// SPDX-License-Identifier: Apache-2.0

/// Tracks an exposed server's state at each process. Decides what to report, and when to give up. Performs nothing.
struct ExposureProgress {
  enum LinkState {
    case connecting
    case paused
    case serving
    case failed(BlocktreeError)
  }

  /// Keyed by the path of the process.
  private var links: [String: LinkState] = [:]
  private var isReady: Bool = false
  private var hasReportedOutage: Bool = false

  /// Whether no process has the server, or is being tried for the first time.
  private var hasFailedEverywhere: Bool { self.failures.count == self.links.count }

  private var failures: [BlocktreeError] {
    self.links.values.compactMap { if case .failed(let error) = $0 { error } else { nil } }
  }

  mutating func add(_ process: String) { self.links[process] = .connecting }

  /// Records a failed search for the processes.
  ///
  /// - Throws: the error, if waiting cannot solve it and no process has the server.
  mutating func searchFailed(_ error: BlocktreeError) throws(BlocktreeError) -> [ServerExposure.Event] {
    guard self.links.isEmpty else {
      if error.isLastingRefusal, self.hasFailedEverywhere { throw error }
      return []
    }
    guard error.isWorthWaiting else { throw error }
    return exchange(&self.hasReportedOutage, with: true) ? [] : [.domainDown(error)]
  }

  /// Records a change. Ignores processes that were removed.
  ///
  /// - Parameter state: nil to remove the process.
  /// - Throws: a refusal that waiting cannot solve. Once ready, most processes must agree, because one may be lagging.
  mutating func set(_ state: LinkState?, at process: String) throws(BlocktreeError) -> [ServerExposure.Event] {
    guard let former = self.links[process] else { return [] }
    self.links[process] = state
    if self.hasFailedEverywhere {
      let failures = self.failures
      let refusals = failures.filter(\.isLastingRefusal)
      if let refusal = refusals.first, !self.isReady || 2 * refusals.count > failures.count { throw refusal }
      let isUnsupported: Bool = failures.allSatisfy { $0.code == .unimplemented || $0.isKeylessNode }
      if !self.isReady, let first = failures.first, isUnsupported { throw first }
    }
    var events: [ServerExposure.Event] = []
    switch (former, state) {
    case (.failed, .failed), (.serving, .serving): break
    case (_, .failed(let error)): events = [.failed(process: process, error)]
    case (_, .serving) where self.isReady: events = [.serving(process: process)]
    default: break
    }
    let serving = self.links.filter { if case .serving = $0.value { true } else { false } }.keys.sorted()
    guard !self.isReady, !serving.isEmpty, serving.count + self.failures.count == self.links.count else {
      return events
    }
    self.isReady = true
    return events + [.ready(processes: serving, of: self.links.count)]
  }
}

extension BlocktreeError {
  var isLastingRefusal: Bool { [.permissionDenied, .unauthenticated, .invalidArgument].contains(self.code) }

  /// Whether the processes are down, cut off or overloaded.
  var isWorthWaiting: Bool {
    [.unavailable, .deadlineExceeded, .resourceExhausted].contains(self.code) && self.reason != .peerNotTrusted
  }
}
