// SPDX-License-Identifier: Apache-2.0

/// Remembers whether any attempt with one operation id may have been applied.
struct ChangeAttempts {
  private var mayBeApplied: Bool = false

  /// Makes an attempt. It counts as the first one if all earlier ones certainly had no effect, as at a follower.
  mutating func make<Result>(_ attempt: (_ isFirst: Bool) async throws -> Result) async throws -> Result {
    do { return try await attempt(!self.mayBeApplied) } catch {
      if (try? BlocktreeError(thrown: error))?.hadNoEffect != true { self.mayBeApplied = true }
      throw error
    }
  }
}
