// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Transport

/// Tries several ways to make a channel, and keeps the first channel.
enum ChannelRace {
  typealias Attempt = @Sendable () async throws -> BrokeredChannel

  private enum Outcome: Sendable {
    case made(BrokeredChannel)
    case failed(any Error)
    case nextAttemptDue
  }

  /// Starts the attempts in order. The next one starts after a failure or a short wait, because a firewall may silently
  /// drop packets.
  ///
  /// - Returns: nil if there are no attempts.
  /// - Throws: the last failure, preferably one that has come from the target or a full relay, or names an old node.
  static func run(_ attempts: [Attempt]) async throws -> BrokeredChannel? {
    try await withThrowingTaskGroup(of: Outcome.self) { group in
      defer { group.cancelAll() }
      var rest = attempts[...]
      var runningCount = 0
      var targetFailure: (any Error)?
      func startNext() {
        guard let attempt = rest.popFirst() else { return }
        runningCount += 1
        group.addTask {
          do { return .made(try await attempt()) } catch { return .failed(error) }
        }
        group.addTask {
          try? await Task.sleep(for: LinkLimits.nextHelperDelay)
          return .nextAttemptDue
        }
      }
      startNext()
      while let outcome = try await group.next() {
        switch outcome {
        case .nextAttemptDue: startNext()
        case .failed(let error):
          runningCount -= 1
          startNext()
          if StatusDetails(describing: error).reason == "CONNECTION_NOT_MADE", !(error is LinkError) {
            targetFailure = error
          }
          if StatusDetails(describing: error).isRefusalByFullRelay { targetFailure = targetFailure ?? error }
          if (error as? ConnectionError)?.outdatedNode != nil { targetFailure = targetFailure ?? error }
          if runningCount == 0 { throw targetFailure ?? error }
        case .made(let channel):
          group.cancelAll()
          // Another attempt may have made a channel, too.
          while let other = try await group.next() {
            if case .made(let other) = other { other.channel.close(promise: nil) }
          }
          return channel
        }
      }
      return nil
    }
  }
}
