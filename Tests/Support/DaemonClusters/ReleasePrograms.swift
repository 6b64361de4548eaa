// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The programs of one release: `btnode` and `btrpc`.
package struct ReleasePrograms: Hashable, Sendable, CustomStringConvertible {
  /// The folder of the programs; nil for those that were built with these tests.
  private let folder: String?

  package static let present = ReleasePrograms(folder: nil)

  /// An earlier release, if the environment names the folder of its programs, as `make test-upgrade` does.
  package static let former = ProcessInfo.processInfo.environment["BLOCKTREE_FORMER_PROGRAMS"].map {
    ReleasePrograms(folder: $0)
  }

  /// The name or path of a program, for `Program`.
  package func program(_ name: String) -> String { self.folder.map { "\($0)/\(name)" } ?? name }

  package var description: String { self == .present ? "this release" : "the former release" }
}
