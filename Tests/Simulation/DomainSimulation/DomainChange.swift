// SPDX-License-Identifier: Apache-2.0

/// Something that happens to the whole domain while people work, in a few worlds.
protocol DomainChange: Sendable {
  /// - Parameter hasFaults: whether the change may be disturbed.
  func run(during work: Workload, hasFaults: Bool) async throws

  /// Judges the result when all faults are over and everything was read once more.
  func check(after work: Workload) async throws
}
