// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// Checks the rules of POSIX for users, groups, modes and file types.
@Suite(
  "A mounted folder with the users of the machine", .needsMake, .serialized, .scene(), .timeLimit(.minutes(15)), .timed,
  .needs("mounts"))
struct LocalUsersJobTests {
  private static let jobs = MountJobs.localUsers.names

  @Test(
    "the folder behaves like a disk", arguments: Quick.sample(6, of: jobs),
    usually([[]], soak: [[], ["--cache", "1"]]))
  func job(name: String, options: [String]) async throws {
    let profile = try "\(Scene.current.directory)/node/profile"
    try await MountedFolder.with("/", profile: profile, ["--local-users", "--dev"] + options) { folder in
      let end = try await MountJobs.localUsers.run(name, in: folder)
      #expect(end.status == 0, "\(end)")
    }
  }

  @Test("the script has jobs")
  func list() {
    #expect(Self.jobs.count > 10)
  }
}
