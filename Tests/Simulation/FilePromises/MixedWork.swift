// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Several users mix all file operations with modes, grants, keys, links, trash, versions and quotas in one directory.
///
/// The methods throw ``BrokenPromise``. After any other error, a command may still take effect. Wait until that is
/// impossible, and call ``verify(with:)`` before running more commands.
package struct MixedWork: Sendable {
  private var directory: CheckedDirectory
  private var chooser: ActionChooser

  /// The sectors that a process stores at once during a long upload.
  private static let uploadPartSectorCount: Int = 512

  private var snapshot: Snapshot { self.directory.snapshot }

  /// Creates the directory.
  ///
  /// - Parameter hadFullDisk: whether the cluster may have deleted items in the trash, or not kept them.
  package init(
    in root: String, _ participants: Participants, random: any RandomNumberGenerator & Sendable,
    hadFullDisk: @escaping @Sendable () -> Bool = { false }
  ) async throws {
    self.directory = CheckedDirectory(root, participants, hadFullDisk: hadFullDisk)
    self.chooser = ActionChooser(root: root, users: participants.users, random: random)
    try await participants.administrator.makeDirectory(root, mode: 0o777)
    try await participants.administrator.setAttributes(root, AttributeChanges(trash: .kept(seconds: 86_400)))
    for _ in 0..<2 { try await self.run(self.chooser.changeOfManagedDirectory(in: self.snapshot)) }
    for _ in 0..<3 { try await self.run(self.chooser.put(in: self.snapshot)) }
  }

  /// The names of the commands that have succeeded.
  package var successfulCommands: Set<String> { Set(self.directory.successes.map(\.name)) }

  package mutating func runCommands(_ count: Int) async throws {
    for _ in 0..<count { try await self.run(self.chooser.next(in: self.snapshot)) }
  }

  /// Saves a file or removes a tree, and undoes that by name. Needs a cluster without faults, and no quota.
  package mutating func undoMistake() async throws {
    if self.chooser.chance(60) { try await self.undoSave() } else { try await self.undoRemoval() }
  }

  /// Sets a quota that is nearly reached. The users must own no files in other directories.
  package mutating func limitSpace() async throws {
    let owner = self.chooser.user(for: self.chooser.file(in: self.snapshot))
    let scope: SpaceLimit.Scope = self.chooser.pick([
      .directory(self.directory.root), .directory(self.directory.root), .directory(self.chooser.managedDirectory),
      .owner(owner),
    ])
    if self.chooser.chance(25) { try await self.uploadInParts(within: scope) }
    try await self.directory.limit(scope, spareSectorCount: self.chooser.number(below: 3))
  }

  /// Requires that nothing has changed since the last command, and that all closed content is still closed.
  ///
  /// - Parameter participants: new clients of the same people, for all further commands.
  package mutating func verify(with participants: Participants? = nil) async throws {
    if let participants { self.directory.participants = participants }
    try await self.directory.verify()
  }

  /// Deletes the directory and its quota.
  package func removeAll() async throws {
    let client = self.directory.participants.administrator
    try await self.directory.quota?.lift(by: client)
    for entry in self.snapshot.entries.sorted(by: { $0.path.utf8.count > $1.path.utf8.count }) {
      do { try await client.removeWithVersions(entry.path, .any) } catch let error as BlocktreeError {
        guard entry.isVersion, error.reason == .notFound else { throw error }
      }
    }
    try await client.removeWithVersions(self.directory.root, .directory)
  }

  private mutating func run(_ choice: ActionChooser.Choice) async throws {
    try await self.directory.run(choice.action, by: choice.user)
  }

  /// Stops at the first command that does not succeed, and returns false then.
  private mutating func run(_ actions: [Action], by user: String) async throws -> Bool {
    for action in actions { guard try await self.directory.run(action, by: user) else { return false } }
    return true
  }

  /// Uploads a file whose first part fits only without an item of the trash. The whole file seldom fits.
  private mutating func uploadInParts(within scope: SpaceLimit.Scope) async throws {
    try await self.directory.limit(scope, spareSectorCount: Self.uploadPartSectorCount - 1)
    let (path, user) = ("\(self.chooser.managedDirectory)/large", self.chooser.user())
    let content = self.chooser.content(sectorCount: Self.uploadPartSectorCount + self.chooser.pick([1, 100, 100]))
    let upload: Action = self.chooser.chance(50) ? .put(path, content, 0o644) : .stream(path, content, 0o644)
    _ = try await self.run([upload, .delete(path, withVersions: true)], by: user)
  }

  /// Saves a file as programs do. For its owner, the former content must then be the last version.
  private mutating func undoSave() async throws {
    guard let file = self.chooser.file(in: self.snapshot) else { return }
    let (path, user, before) = (file.path, self.chooser.user(for: file), self.snapshot)
    let (content, mode) = (self.chooser.content(), self.chooser.mode())
    var former: Content = file.content
    var actions: [Action] = []
    switch self.chooser.number(below: 8) {
    case ..<3: actions = [.put(path + ".new", content, mode), .rename(path + ".new", to: path, acceptsReaders: false)]
    case ..<6:
      actions = [.rename(path, to: path + "~", acceptsReaders: false), .put(path, content, mode), .discard(path + "~")]
    default:
      for _ in 0..<self.chooser.pick([0, LossCheck.burstCount + 1]) {
        former = self.chooser.content(sectorCount: 1)
        actions.append(.put(path, former, mode))
      }
      actions.append(.put(path, content, mode))
    }
    guard try await self.run(actions, by: user), user == file.rights.owner, former != .empty, before.hasTrash(for: file)
    else { return }
    guard let version = self.snapshot.versions(of: path).last(where: { $0.content == former }) else {
      return try self.directory.require(["a save has not continued the history: \(former), \(path)"], since: before)
    }
    try await self.directory.run(.restoreLastVersion(of: path, expected: version.path), by: user)
  }

  /// Fills a tree, removes it at once or name by name, and restores it or one of its files.
  private mutating func undoRemoval() async throws {
    let (top, user) = ("\(self.directory.root)/d", self.chooser.user())
    let inner: String = self.chooser.pick([top, top, "\(top)/d"])
    for path in [top, inner] where self.snapshot[path] == nil { try await self.run((.makeDirectory(path), user)) }
    if let file = self.chooser.file(in: self.snapshot) {
      try await self.run((.rename(file.path, to: "\(top)/a", acceptsReaders: false), user))
    }
    try await self.run((.put("\(inner)/b", self.chooser.content(), self.chooser.mode()), self.chooser.user()))
    let (before, tree) = (self.snapshot, self.snapshot.tree(at: top))
    let removed: [String] = self.chooser.chance(60) ? tree.reversed().map(\.path) : [top]
    guard try await self.run(removed.map(Action.discard), by: user) else { return }
    var action: Action = .restoreRemoved(top, to: top, expected: tree)
    if self.chooser.chance(30), let file = tree.first(where: \.isFile) {
      action = .restoreRemoved(file.path, to: "\(self.directory.root)/restored-\(file.id.inode)", expected: [file])
    }
    if try await self.directory.run(action, by: user) { return }
    try self.directory.require(["a user cannot undo their own removal"], since: before)
  }
}
