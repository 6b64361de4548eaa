// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Testing
import btrpc

@testable import ClientFixtures

@Suite("Directories for trials of backups")
struct TrialDirectoryTests {
  @Test("The next trial removes what an interrupted one has left, but nothing that is in use")
  func abandoned() async throws {
    try await withDirectory { parent in
      /// Makes the directory of a trial whose process ended without removing it, and returns its store's lock.
      func makeAbandoned(_ name: String) throws -> Int32 {
        let store = "\(parent)/btrpc-trial-\(name)/store"
        try FileManager.default.createDirectory(atPath: store, withIntermediateDirectories: true)
        return open("\(store)/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
      }
      close(try makeAbandoned("interrupted"))
      // A trial of an earlier release that still runs.
      let former = try makeAbandoned("former")
      defer { close(former) }
      #expect(flock(former, LOCK_EX | LOCK_NB) == 0)
      let present = try TrialDirectory(in: parent)
      try FileManager.default.createDirectory(atPath: present.storePath, withIntermediateDirectories: false)
      close(open("\(present.storePath)/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600))
      try Data([1]).write(to: URL(filePath: "\(parent)/other"))

      TrialDirectory.removeAbandoned(in: parent)
      let kept = ["btrpc-trial-former", "other", URL(filePath: present.path).lastPathComponent]
      #expect(try Set(FileManager.default.contentsOfDirectory(atPath: parent)) == Set(kept))
      present.remove()
      #expect(try Set(FileManager.default.contentsOfDirectory(atPath: parent)) == Set(kept[..<2]))
    }
  }
}
