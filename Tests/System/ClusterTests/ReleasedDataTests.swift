// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Stores and backups of earlier releases", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ReleasedDataTests {
  private static let folder: String = Installed.path("Tests/System/ReleasedData")

  static let archives: [String] = {
    let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: ReleasedDataTests.folder)) ?? []
    return names.filter { $0.hasSuffix(".tar.xz") }.sorted()
  }()

  @Test("the archives are found")
  func archivesExist() {
    #expect(!Self.archives.isEmpty)
  }

  @Test(
    "the data can be read, changed, backed up and restored", .needs("gcc", "jq", "xz"),
    arguments: Quick.sample(2, of: ReleasedDataTests.archives))
  func opens(archive: String) async throws {
    try await Program.succeed("\(Self.folder)/check-set", [Built.programs, "\(Self.folder)/\(archive)"])
  }
}
