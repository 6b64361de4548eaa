// SPDX-License-Identifier: Apache-2.0

extension String {
  var parentPath: String { String(self[..<(self.utf8.lastIndex(of: UInt8(ascii: "/")) ?? self.startIndex)]) }

  func isAtOrBelow(_ directory: String) -> Bool { self == directory || self.hasPrefix(directory + "/") }

  /// This path after `source`, which is the path or one of its directories, was renamed.
  func moved(from source: String, to target: String) -> String { target + self.dropFirst(source.count) }
}
