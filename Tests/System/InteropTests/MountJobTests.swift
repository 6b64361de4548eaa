// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// Runs programs by other makers in a directory of a domain.
@Suite(
  "A mounted folder", .needsMake,
  .needs("mounts", "fio", "gcc", "git", "rsync", "sqlite3", "python-testsuite", "user-namespaces"), .serialized,
  .scene(), .timeLimit(.minutes(15)), .timed)
struct MountJobTests {
  private static let jobs = MountJobs.oneFolder.names

  @Test("a mounted folder is a filesystem to real programs", arguments: Quick.sample(6, of: jobs))
  func job(name: String) async throws {
    try await MountedFolder.with("/", profile: "\(Scene.current.directory)/node/profile") { folder in
      let end = try await MountJobs.oneFolder.run(name, in: folder)
      #expect(end.status == 0, "\(end)")
    }
  }

  @Test("the script has jobs")
  func list() {
    #expect(Self.jobs.count > 10)
  }
}
