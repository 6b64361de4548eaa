// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// The third promise, for the files outside the trash: a successful command has done what it says, and nothing else.
struct EffectCheck {
  private let step: Step
  private var expected: [String: Snapshot.State]
  private(set) var violations: [String] = []

  private var before: Snapshot { self.step.before }

  init(_ step: Step) {
    self.step = step
    self.expected = step.before.liveStates
    self.apply(step.action, target: step.target ?? "")
    let found = step.after.liveStates
    guard found != self.expected else { return }
    for path in Set(found.keys).union(self.expected.keys).sorted() where found[path] != self.expected[path] {
      let texts: [String] = [found[path], self.expected[path]].map { $0?.description ?? "nothing" }
      self.violations.append("wrong result of \(step.action.name): \(path) has \(texts[0]) instead of \(texts[1])")
    }
  }

  private mutating func apply(_ action: Action, target: String) {
    switch action {
    case .put(_, let content, let mode), .stream(_, let content, let mode):
      self.expected[target] = Snapshot.State(content: content, rights: self.before[target]?.rights ?? self.own(mode))
    case .putWhileOpen(_, let content, let late):
      self.change(target) { $0.content = $0.content.overwritten(by: late) }
      self.expected[target]?.content = content
    case .append(_, let content):
      if self.before[target] == nil {
        self.expected[target] = Snapshot.State(content: content, rights: self.own(0o644))
      }
      self.change(target) { $0.content = $0.content.appending(content) }
    case .overwrite(_, let content): self.change(target) { $0.content = $0.content.overwritten(by: content) }
    case .truncate: self.change(target) { $0.content = .empty }
    case .makeDirectory(let path): self.expected[path] = Snapshot.State(type: .directory, rights: self.own(0o777))
    case .makeSymbolicLink(let path): self.expected[path] = Snapshot.State(type: .symbolicLink, rights: self.own(0o777))
    case .link(let existing, _): self.copy(existing, to: target)
    case .rename(let path, _, _):
      // POSIX requires that a rename between two names of one file does nothing.
      if self.before[path]?.id == self.before[target]?.id { return }
      self.remove(path)
      self.copy(path, to: target)
    case .exchange(let path, let other):
      for path in [path, other] { self.remove(path) }
      self.copy(path, to: other)
      self.copy(other, to: path)
    case .discard(let path), .delete(let path, _): self.remove(path)
    case .changeRights(let path, let change): self.change(self.before.resolved(path)) { $0.rights.apply(change) }
    case .rekey: break
    case .setTrashRule(let path, let rule): self.change(path) { $0.trashRule = rule }
    case .restore(let item, _, _), .restoreInPlace(let item, _), .restoreLastVersion(_, let item):
      self.copy(item, to: target)
      self.checkRights(ofRestored: target)
    case .restoreRemoved(let path, _, let entries):
      // Files that were removed just before the tree cannot be told from its own, so they may come back, too.
      for entry in self.step.after.tree(at: target) where self.before[target] == nil {
        if self.before.entries.contains(where: { $0.id == entry.id && !$0.isVersion }) {
          self.expected[entry.path] = entry.state
        }
      }
      for entry in entries { self.expected[entry.path.moved(from: path, to: target)] = entry.state }
    }
  }

  /// The rights of a restored version may be narrower than before. ``AccessLedger`` checks its readers.
  private mutating func checkRights(ofRestored path: String) {
    guard let version = self.step.restored, version.isVersion, let result = self.step.after[path],
      version.id != self.step.replaced?.id
    else { return }
    let file = self.before.file(of: version)
    self.expected[path]?.rights = result.rights
    if version.rights.owner == self.step.user { self.change(version.path) { $0.rights = result.rights } }
    if !version.admits(self.step.user) || file?.admits(self.step.user) == false {
      self.violations.append("a version was restored without access to it and its file: \(version)")
    }
    if !result.rights.keyHolders.isSubset(of: file?.rights.keyHolders ?? []) {
      self.violations.append("restoring has brought back a key: \(result)")
    }
    if result.rights.owner != version.rights.owner, file?.path != path || result.rights.owner != file?.rights.owner {
      self.violations.append("restoring has given a version to another owner: \(result)")
    }
    // A replaced file of another owner must stay that owner's, as a removed file.
    guard let replaced = self.step.replaced, replaced.rights.owner != result.rights.owner else { return }
    if !self.step.after.versions(of: path).isEmpty {
      self.violations.append("restoring has taken a file from its owner: \(replaced)")
    }
  }

  private func own(_ mode: FileMode) -> Rights { Rights(owner: self.step.user, mode: mode) }

  /// Changes a file under all its names.
  private mutating func change(_ path: String, _ body: (inout Snapshot.State) -> Void) {
    let id: FileID? = self.before[path]?.id
    for entry in self.before.entries where entry.isLive && entry.id == id {
      body(&self.expected[entry.path, default: entry.state])
    }
  }

  private mutating func remove(_ path: String) {
    for entry in self.before.tree(at: path) { self.expected[entry.path] = nil }
  }

  private mutating func copy(_ path: String, to target: String) {
    for entry in self.before.tree(at: path) { self.expected[entry.path.moved(from: path, to: target)] = entry.state }
  }
}

extension Rights {
  fileprivate mutating func apply(_ change: Action.RightsChange) {
    switch change {
    case .mode(let mode): self.mode = mode
    case .group(let group): self.group = group
    case .owner(let owner): self.owner = owner
    case .grant(let user, let permission, let withKey):
      self.grants[user] = permission
      if withKey { self.keyHolders.insert(user) }
    case .revoke(let user):
      self.grants[user] = nil
      self.keyHolders.remove(user)
    }
  }
}
