// SPDX-License-Identifier: Apache-2.0

/// Describes a removal that has failed, so that the user does not take a partial removal for none.
struct RemovalReport: Sendable {
  let progress: Jobs.Progress
  let audience: Audience

  /// A folder that went to the trash as a whole counts as one item.
  var text: String {
    let (first, count): ([any Error], Int) = self.progress.failures
    var sentences: [String] = first.map { self.audience.sentence(for: $0) }
    if count > first.count { sentences.append("\(count - first.count) more have failed") }
    if self.progress.count > 0 {
      sentences.insert("The deletion is incomplete (\(self.progress.count) removed, \(count) failed)", at: 0)
    }
    return sentences.joined(separator: ". ")
  }
}
