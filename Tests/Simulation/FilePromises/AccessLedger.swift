// SPDX-License-Identifier: Apache-2.0

/// The first promise: a user gets only content that a permission or key gave them, and closed content stays closed.
///
/// Only a write or an owner's decision opens a content to a user. All other commands can at most close it.
struct AccessLedger: Sendable {
  private let users: Set<String>
  /// The users to whom each content was open at some time.
  private var formerReaders: [Content: Set<String>] = [:]
  private var readers: [Content: Set<String>] = [:]

  init(users: [String]) { self.users = Set(users) }

  mutating func record(_ step: Step) {
    let files = step.after.entries.filter(\.isFile)
    for file in files.filter({ self.readers[$0.content] == nil }) {
      self.open(file, to: self.users.filter(file.admits))
    }
    if step.outcome == .done || step.outcome == .unknown { self.recordDecision(step) }
    var remaining: [Content: Set<String>] = [:]
    for file in files {
      remaining[file.content, default: []].formUnion(self.users.filter { Self.isOpen(file, to: $0, in: step.after) })
    }
    for (content, users) in remaining { self.readers[content]?.formIntersection(users) }
  }

  /// Whether a content is open to a user under any name.
  func isOpen(_ content: Content, to user: String) -> Bool {
    content == .empty || self.readers[content]?.contains(user) == true
  }

  func mayRead(_ file: Snapshot.Entry, _ user: String, in snapshot: Snapshot) -> Bool {
    guard self.isOpen(file.content, to: user), Self.isOpen(file, to: user, in: snapshot) else { return false }
    return file.keyHolders.contains(user) || file.rights.names(user)
      || snapshot.directories(above: file).allSatisfy { $0.rights.permits(Rights.pass, to: user) }
  }

  /// A version is closed with its file. That takes neither a key from its holder, nor a version from its owner.
  private static func isOpen(_ file: Snapshot.Entry, to user: String, in snapshot: Snapshot) -> Bool {
    file.rights.owner == user || file.keyHolders.contains(user)
      || file.admits(user) && snapshot.file(of: file)?.admits(user) != false
  }

  private mutating func recordDecision(_ step: Step) {
    let path: String
    switch step.action {
    case .changeRights(let changed, _): path = step.after.resolved(changed)
    case .rename(_, let target, acceptsReaders: true): path = target
    default: return
    }
    guard let subject = step.after[path], subject.rights.owner == step.user || !self.users.contains(step.user) else {
      return
    }
    for file in step.after.entries where file.isFile {
      if file.directory.isAtOrBelow(path) {
        self.open(file, to: subject.keyHolders)
      } else if file.id == subject.id {
        self.open(file, to: self.users.filter(file.admits))
      } else if let present = step.after.file(of: file), present.id == subject.id {
        self.open(file, to: self.formerReaders[file.content, default: []].filter(present.admits))
      }
    }
  }

  private mutating func open(_ file: Snapshot.Entry, to users: Set<String>) {
    self.readers[file.content, default: []].formUnion(users)
    self.formerReaders[file.content, default: []].formUnion(users)
  }
}
