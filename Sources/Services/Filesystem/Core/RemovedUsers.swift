// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

/// Finds out whether a user's credential is certainly gone. An expired, damaged or unreachable one is not.
final class RemovedUsers: Sendable {
  private struct Answer: Sendable {
    let isRemoved: Bool
    let expiry: ContinuousClock.Instant
  }

  /// A caller is waiting, and usually needs no stand-in.
  private static let timeout: Duration = .seconds(2)
  private static let answerLifetime: Duration = .seconds(5)
  private static let failureLifetime: Duration = .seconds(30)

  private let role: Role
  private let lookups: RemoteLookups
  /// The answers of other clusters by user. A failure is stored for the user's directory, so that a cluster that is
  /// down costs one timeout for all its users.
  private let answers: Mutex<ApproximateLRUCache<TreePath, Answer>> = Mutex(ApproximateLRUCache(bytesMax: 1 << 20))

  init(role: Role, lookups: RemoteLookups) { (self.role, self.lookups) = (role, lookups) }

  /// False if ``contains(_:)`` is known to be false without a call.
  func mayContain(_ user: TreePath) -> Bool {
    self.role.storedCredential(at: user) == nil && self.cachedAnswer(for: user) != false
  }

  func contains(_ user: TreePath) async -> Bool {
    guard let directory = user.parent else { return false }
    if self.role.isAuthoritativeForCredential(user) { return self.role.confirmsAbsence(of: user) }
    if let known = self.cachedAnswer(for: user) { return known }
    if self.cachedAnswer(for: directory) != nil { return false }
    let isRemoved: Bool? = try? await withTimeout(Self.timeout) { try await self.lookups.confirmsAbsence(user) }
    if Task.isCancelled { return false }
    let answer: Answer = Answer(
      isRemoved: isRemoved == true, expiry: .now + (isRemoved == nil ? Self.failureLifetime : Self.answerLifetime))
    self.answers.withLock {
      $0.insert(answer, for: isRemoved == nil ? directory : user, byteCount: 64 + user.bytes.count)
    }
    return answer.isRemoved
  }

  private func cachedAnswer(for path: TreePath) -> Bool? {
    self.answers.withLock { $0.value(for: path) }.flatMap { $0.expiry > .now ? $0.isRemoved : nil }
  }
}
