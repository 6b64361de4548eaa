// SPDX-License-Identifier: Apache-2.0

/// The weights of the operations on files in the shared directories.
enum FileChoice: Sendable {
  case write, create, append, remove, rename, list, read

  /// How often a person chooses among the directories that they may use, instead of among all.
  static let permittedPercent = 90

  /// Each operation, as often as it is chosen in a directory.
  static func choices(in directory: SharedDirectory) -> [FileChoice] {
    // If the directory is taken back before a lost answer is repeated, an append can happen twice.
    let append: FileChoice = directory == .site ? .read : .append
    let weights: [(FileChoice, Int)] = [
      (.write, 18), (.create, 10), (append, 12), (.remove, 8), (.rename, 10), (.list, 13), (.read, 29),
    ]
    return weights.flatMap { repeatElement($0, count: $1) }
  }

  var isRead: Bool { self == .list || self == .read }

  /// The share of a person's operations that are permitted changes.
  static func writeShare(of role: Role) -> Double {
    let (all, permitted) = (SharedDirectory.allCases, SharedDirectory.permitted(to: role))
    let share = Double(self.permittedPercent) / 100
    let chance = share / Double(permitted.count) + (1 - share) / Double(all.count)
    return all.filter { $0.right(of: role) == .write }.reduce(0) { sum, directory in
      let choices = self.choices(in: directory)
      return sum + chance * Double(choices.count { !$0.isRead }) / Double(choices.count)
    }
  }
}
