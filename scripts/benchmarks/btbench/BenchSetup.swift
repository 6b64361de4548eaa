// SPDX-License-Identifier: Apache-2.0

/// The settings that all benchmarks with processes share.
struct BenchSetup: Sendable {
  let runCount: Int
  /// An existing directory on the disk to be measured, which the caller must remove.
  let workDirectory: String
  let btnodePath: String
  let btrpcPath: String

  /// The directory for the processes of a domain. It does not exist at first.
  var domainDirectory: String { "\(self.workDirectory)/domain" }

  /// Starts a new cluster, prepares it, measures it, and stops it. Failures are added to `record`. If the start or the
  /// preparation fails, nothing is measured.
  ///
  /// - Parameter preparationName: describes the start and the preparation in error messages.
  func withCluster(
    memberCount: Int = 3, preparationName: String = "start of the processes", _ record: inout RunResults,
    prepare: (BlocktreeCluster, inout RunResults) async throws -> Void = { _, _ in },
    measure: (BlocktreeCluster, inout RunResults) async throws -> Void
  ) async throws {
    let site = try BlocktreeCluster(memberCount, setup: self, directory: self.domainDirectory)
    let isPrepared = try await record.attempt(preparationName, log: site.log) { record in
      try await site.start()
      try await prepare(site, &record)
    }
    guard isPrepared else { return }
    try await measure(site, &record)
    try await record.attempt("end of the processes", log: site.log) { _ in try await site.stop() }
  }
}
