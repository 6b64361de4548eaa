// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The second promise: a refused command leaves files, trash and versions as they were.
struct RefusalCheck {
  let step: Step
  /// Whether the cluster may have deleted items by itself.
  let hadFullDisk: Bool

  var violations: [String] {
    let lost = self.step.before.entries(notIn: self.step.after).filter { !self.mayBeLost($0) }
    let new = self.step.after.entries(notIn: self.step.before).filter { entry in
      entry.standing != .stayedBehind || self.step.before[entry.path].map(self.mayBeLost) != true
    }
    return lost.map { "a refused command has changed or deleted: \($0)" }
      + new.map { "a refused command has left: \($0)" }
      + (self.mustSucceed ? ["a user cannot restore their own item"] : [])
  }

  /// An upload without a length may displace the writer's own items before it meets the limit.
  private func mayBeLost(_ entry: Snapshot.Entry) -> Bool {
    if entry.isLive { return false }
    if self.hadFullDisk { return true }
    guard case .stream = self.step.action, self.step.outcome == .refused(.limitReached) else { return false }
    if entry.rights.owner == self.step.user { return true }
    return self.step.after[entry.path]?.state == entry.state
      && self.step.before.file(of: entry).map(self.mayBeLost) == true
  }

  /// A product that refuses everything would keep all promises. So restoring must work in the plainest case: in the top
  /// directory, with the user's own files.
  private var mustSucceed: Bool {
    guard !self.hadFullDisk, self.step.quota == nil, let item = self.step.restored, item.isFile,
      self.step.before[item.directory] == nil, self.step.target?.parentPath == item.directory,
      self.step.outcome != .refused(self.step.replaced == nil ? .notFound : .alreadyExists)
    else { return false }
    return [item, self.step.before.file(of: item), self.step.replaced].compactMap { $0 }.allSatisfy {
      $0.isFile && $0.rights.owner == self.step.user
    }
  }
}
