// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The third promise, for versions: they follow their file, and share its revocations and its deletion.
struct HistoryCheck {
  let step: Step
  /// The rights of each item's directory at the time when the item went to the trash.
  let directoriesWhenKept: [FileID: Rights]

  private var before: Snapshot { self.step.before }
  private var after: Snapshot { self.step.after }

  var violations: [String] {
    self.before.entries.filter { $0.isVersion && $0.path != self.step.action.restoredItem }.compactMap(self.violation)
      + self.violationsOfAction
  }

  private var violationsOfAction: [String] {
    switch self.step.action {
    case .delete(let path, let withVersions):
      let versions: [Snapshot.Entry] = withVersions ? self.before.versions(of: path) : []
      let paths: [String] = [path] + versions.filter { !self.isClosed($0) }.map(\.path)
      return paths.compactMap { self.after[$0] }.filter(\.isFile).map { "a permanent removal has left: \($0)" }
    case .changeRights(let path, .revoke(let user)):
      guard let id = self.after[self.after.resolved(path)]?.id else { return [] }
      return self.after.entries.filter { self.after.file(of: $0)?.id == id && $0.rights.keyHolders.contains(user) }
        .map { "a revoked key still opens a version: \($0)" }
    default: return []
    }
  }

  /// Whether the user may not remove a version now, or could not when it was kept. It then stays behind.
  private func isClosed(_ version: Snapshot.Entry) -> Bool {
    let user: String = self.step.user
    return [self.before[version.directory]?.rights, self.directoriesWhenKept[version.id]].contains { directory in
      guard let directory else { return false }
      let isSticky: Bool = directory.mode.rawValue & 0o1000 != 0
      return !directory.permits(Rights.write, to: user)
        || isSticky && ![directory.owner, version.rights.owner].contains(user)
    }
  }

  private func violation(of version: Snapshot.Entry) -> String? {
    // `LossCheck` judges versions that are gone.
    guard let now = self.after[version.path] ?? self.after.entries.first(where: { $0.id == version.id && !$0.isLive })
    else { return nil }
    guard now.isVersion else { return "a version has become a removed file: \(now)" }
    guard let file = self.before.file(of: version) else {
      return now.standing == .stayedBehind ? nil : "an unrelated file has got a version: \(now)"
    }
    guard let next = self.after.file(of: now) else {
      return self.mayStayBehind(file) ? nil : "a version has not followed its file: \(now)"
    }
    let isSame: Bool = next.id == file.id || next.content == file.content
    return isSame || self.succeeds(next, file) ? nil : "an unrelated file has got a version: \(now)"
  }

  /// Whether the command has saved `next` in place of a file, which an editor may have renamed aside.
  private func succeeds(_ next: Snapshot.Entry, _ file: Snapshot.Entry) -> Bool {
    switch self.step.action {
    case .discard(let path), .delete(let path, _): path == file.path && path == next.path + "~"
    default: next.path == self.step.target && [next.path, next.path + "~"].contains(file.path)
    }
  }

  /// Whether a file was deleted under this name, or has moved to other key holders or into a quota.
  private func mayStayBehind(_ file: Snapshot.Entry) -> Bool {
    if self.after[file.path]?.id == file.id { return false }
    guard let moved = self.after.entries.first(where: { $0.id == file.id && self.before[$0.path]?.id != file.id })
    else {
      return true
    }
    return moved.directory != file.directory
      && (self.after[moved.directory]?.keyHolders.isEmpty == false || self.step.quota?.covers(moved) == true)
  }
}
