// SPDX-License-Identifier: Apache-2.0

/// Decides how to copy a file that has several names. Names are given by their positions.
///
/// Size and time cannot tell which of two files at the destination has the right content. So only a new copy may
/// replace an existing name.
package struct HardLinkPlan: Sendable {
  /// The state of one name at the destination.
  package enum Name<File: Equatable>: Equatable {
    case missing
    case different
    case matching(File)
  }

  /// The name to which others are linked.
  package let target: Int
  package let copiesTarget: Bool
  package let links: [Int]
  /// The names that need neither a copy nor a link.
  package let kept: [Int]

  /// - Parameter canLink: whether the second name could be a link to the first. If not, it may stay a separate file.
  package init<File>(_ names: [Name<File>], canLink: (Int, Int) -> Bool) {
    let existing: [Int] = names.indices.filter { names[$0] != .missing }
    if let first = existing.first, !names.contains(.different),
      existing.allSatisfy({ names[$0] == names[first] || !canLink(first, $0) })
    {
      (self.target, self.copiesTarget, self.kept) = (first, false, existing)
      self.links = names.indices.filter { names[$0] == .missing }
    } else {
      (self.target, self.copiesTarget, self.kept) = (0, true, [])
      self.links = Array(names.indices.dropFirst())
    }
  }
}
