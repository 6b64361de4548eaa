// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

/// The caller of a test, and the directory in which it works. Needs `.scene(withShare: true)`.
enum Workplace: CaseIterable, CustomStringConvertible, CustomTestStringConvertible {
  /// The owner of the domain, in the root directory.
  case root
  /// A mere member of a share, two levels below a closed directory.
  case share

  /// For tests that are too slow to run twice in CI.
  static let shareInSoak: [Workplace] = usually([.root], soak: Workplace.allCases)

  /// The start of all paths.
  var description: String { self == .root ? "" : "/closed/hidden/share" }
  var testDescription: String { self == .root ? "as the owner" : "as a member" }
  var person: String { self == .root ? "/owner" : "/alice" }
  var scene: Scene { get throws { try self == .root ? Scene.current : #require(Scene.sharing) } }
  var profile: String { get throws { try self.scene.directory + (self == .root ? "/node/profile" : "/alice") } }

  func shell(_ scratch: Scratch) throws -> Shell { Shell(directory: scratch.path, profile: try self.profile) }
}
