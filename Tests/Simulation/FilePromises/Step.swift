// SPDX-License-Identifier: Apache-2.0

/// A command with its outcome, and the files before and after it.
struct Step: Sendable {
  let user: String
  let action: Action
  let outcome: Action.Outcome
  let before: Snapshot
  let after: Snapshot
  let quota: Quota?

  var target: String? { self.action.target(in: self.before) }
  /// The file that had the target's name.
  var replaced: Snapshot.Entry? { self.target.flatMap { self.before[$0] } }
  var restored: Snapshot.Entry? { self.action.restoredItem.flatMap { self.before[$0] } }
}
