// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization

/// The files of a copy that a full quota or disk has refused, and that may fit when they are copied alone.
///
/// A replacement can hold both the old and the new content until it is complete. So parallel transfers can fill a quota
/// that the finished copy fits. `CopyJobs` runs the retries whenever it waits for a transfer, so few accumulate.
final class SpaceRetries: Sendable {
  private struct Refusal: Sendable {
    let error: any Error
    let byteCount: UInt64
    let retry: @Sendable () async throws -> Void
  }

  private let fail: @Sendable (any Error) throws -> Void
  private let refusals: Mutex<[Refusal]> = Mutex([])
  /// For each quota, the size of the smallest file that did not fit alone. Retrying larger ones would only slow down a
  /// failing copy.
  private let hopelessByteCounts: Mutex<[SpaceLimit.Scope?: UInt64]> = Mutex([:])

  /// - Parameter fail: reports the final error of one file.
  init(fail: @escaping @Sendable (any Error) throws -> Void) { self.fail = fail }

  var isEmpty: Bool { self.refusals.withLock { $0.isEmpty } }

  static func isLackOfSpace(_ error: any Error) -> Bool {
    guard let cause = PathFailure.cause(of: error) as? BlocktreeError, !cause.mayBeDone else { return false }
    return cause.exceededSpaceLimit != nil || cause.reason == .noSpace
  }

  /// Queues a retry if it may help, and otherwise reports the error.
  func handle(_ error: any Error, byteCount: UInt64, retry: @escaping @Sendable () async throws -> Void) throws {
    guard Self.isLackOfSpace(error), self.mayFit(byteCount, after: error) else { return try self.fail(error) }
    self.refusals.withLock { $0.append(Refusal(error: error, byteCount: byteCount, retry: retry)) }
  }

  /// Retries each queued file once, the smallest first. No other transfer of the copy may be running.
  ///
  /// - Parameter hadCompetition: if false, the file was alone already, and its error is final.
  func run(hadCompetition: Bool) async throws {
    for refusal in self.refusals.withLock({ exchange(&$0, with: []) }).sorted(by: { $0.byteCount < $1.byteCount }) {
      do {
        guard hadCompetition, self.mayFit(refusal.byteCount, after: refusal.error) else { throw refusal.error }
        try await refusal.retry()
      } catch {
        if Self.isLackOfSpace(error) {
          self.hopelessByteCounts.withLock {
            $0.merge([Self.quota(of: error): refusal.byteCount], uniquingKeysWith: min)
          }
        }
        // The first attempt may have created the file, and lacked space only for its attributes.
        let isNameTaken: Bool = (PathFailure.cause(of: error) as? BlocktreeError)?.reason == .alreadyExists
        try self.fail(isNameTaken ? refusal.error : error)
      }
    }
  }

  private func mayFit(_ byteCount: UInt64, after error: any Error) -> Bool {
    self.hopelessByteCounts.withLock { byteCount < $0[Self.quota(of: error), default: .max] }
  }

  /// Nil for a full disk.
  private static func quota(of error: any Error) -> SpaceLimit.Scope? {
    (PathFailure.cause(of: error) as? BlocktreeError)?.exceededSpaceLimit
  }
}
