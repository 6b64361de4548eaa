// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing
import btrpc

@testable import ClientFixtures

@Suite("Directories for trials of backups")
struct TrialDirectoryTests {
  @Test("The next trial removes what an interrupted one has left, but nothing that is in use")
  func abandoned() async throws {
    try await withDirectory { parent in
      for name in ["interrupted/store", "starting"] {
        try FileManager.default.createDirectory(
          atPath: "\(parent)/btrpc-trial-\(name)", withIntermediateDirectories: true)
      }
      let present = try TrialDirectory(in: parent)
      try FileManager.default.createDirectory(atPath: present.storePath, withIntermediateDirectories: false)
      try Data([1]).write(to: URL(filePath: "\(parent)/other"))

      TrialDirectory.removeAbandoned(in: parent)
      let kept = ["btrpc-trial-starting", "other", URL(filePath: present.path).lastPathComponent]
      #expect(try Set(FileManager.default.contentsOfDirectory(atPath: parent)) == Set(kept))
      present.remove()
      #expect(try Set(FileManager.default.contentsOfDirectory(atPath: parent)) == Set(kept[..<2]))
    }
  }
}
