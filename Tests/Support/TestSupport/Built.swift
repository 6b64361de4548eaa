// SPDX-License-Identifier: Apache-2.0

package import Foundation

/// The locations of this package and of the programs built from it.
package enum Built {
  /// The folder of this package.
  package static let package = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent()
    .deletingLastPathComponent()

  /// The folder with the `btnode` and `btrpc` that tests start; nil for those that were built with the tests.
  package static let selectedPrograms: String? = ProcessInfo.processInfo.environment["BLOCKTREE_PROGRAMS"]
    .flatMap { $0.isEmpty ? nil : $0 }

  /// The folder with the `btnode` and `btrpc` that tests start.
  package static var programs: String {
    get throws {
      try URL(filePath: Program.path(of: "btnode")).deletingLastPathComponent().path(percentEncoded: false)
    }
  }

  /// The folders to search for programs of this package. The build puts them next to the executable with the tests.
  static var folders: [URL] {
    get throws {
      let own = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
      return [URL(filePath: own).deletingLastPathComponent()]
        + ["release", "debug"].map { self.package.appending(path: ".build/\($0)") }
    }
  }
}
