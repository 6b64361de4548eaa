// SPDX-License-Identifier: Apache-2.0

/// The stored form of a symbolic link that leads to an absolute path of a machine.
///
/// In the domain, `/usr/bin/env` would begin at the domain's root. So the target is stored as `file:///usr/bin/env`,
/// which leads nowhere there, and loses that prefix on its way back to a machine.
package enum MachineLinkTarget {
  private static let scheme: String = "file://"

  package static func stored(_ absolutePath: String) -> String { self.scheme + absolutePath }

  /// The machine's path in a stored target; nil for other targets.
  package static func path(in stored: String) -> String? {
    guard stored.utf8.starts(with: "\(self.scheme)/".utf8) else { return nil }
    return String(Substring(stored.utf8.dropFirst(self.scheme.utf8.count)))
  }

  /// The target that a downloaded link gets.
  package static func downloaded(_ stored: String) -> String { self.path(in: stored) ?? stored }

  /// Whether two targets are equal, apart from the prefix.
  package static func areEquivalent(_ first: String, _ second: String) -> Bool {
    self.downloaded(first).utf8.elementsEqual(self.downloaded(second).utf8)
  }
}
