// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Chooses commands at random. Few names, and a bias towards the file of the last command, make features meet.
struct ActionChooser: Sendable {
  typealias Choice = (action: Action, user: String)

  private var random: any RandomNumberGenerator & Sendable
  private let root: String
  private let users: [String]
  private var contentCount: Int = 0
  /// The path that most commands use.
  private var focus: String

  private static let modes: [FileMode] = [0o600, 0o600, 0o644, 0o644, 0o666, 0o666, 0o660, 0o640, 0o604, 0o622]
  private static let directoryModes: [FileMode] = [0o777, 0o1777, 0o1777, 0o1777, 0o755, 0o700]

  init(root: String, users: [String], random: any RandomNumberGenerator & Sendable) {
    (self.root, self.users, self.random, self.focus) = (root, users, random, "\(root)/a")
  }

  /// The directory whose mode, keys and trash rule the administrator changes. It never moves.
  var managedDirectory: String { "\(self.root)/m" }

  // MARK: Values

  mutating func number(below count: Int) -> Int { Int(self.random.next() % UInt64(count)) }
  mutating func chance(_ percent: Int) -> Bool { self.number(below: 100) < percent }
  mutating func pick<Value>(_ values: [Value]) -> Value { values[self.number(below: values.count)] }
  mutating func mode() -> FileMode { self.pick(Self.modes) }

  mutating func content(sectorCount: Int? = nil) -> Content {
    self.contentCount += 1
    let fullSectorCount: Int = (sectorCount ?? self.pick([1, 1, 1, 1, 2, 3])) - 1
    return Content(number: self.contentCount, byteCount: fullSectorCount * Content.sectorSize + Content.labelByteCount)
  }

  /// Mostly the owner of an entry.
  mutating func user(for entry: Snapshot.Entry? = nil, ownerPercent: Int = 60) -> String {
    if let owner = entry?.rights.owner, self.users.contains(owner), self.chance(ownerPercent) { return owner }
    return self.pick(self.users)
  }

  /// A path for a file, which may be free.
  mutating func path(in snapshot: Snapshot) -> String {
    let directories: [String] = snapshot.entries.filter { $0.isLive && $0.isDirectory }.map(\.path)
    return "\(self.pick([self.root] + directories))/\(self.pick(["a", "b"]))"
  }

  mutating func directoryPath() -> String { "\(self.pick([self.root, self.root, self.managedDirectory]))/d" }

  mutating func file(in snapshot: Snapshot) -> Snapshot.Entry? {
    self.focused(among: snapshot.entries.filter { $0.isLive && $0.isFile })
  }

  private mutating func focused(among entries: [Snapshot.Entry]) -> Snapshot.Entry? {
    if entries.isEmpty { return nil }
    let near = entries.filter { $0.originalPath == self.focus }
    let entry = self.pick(!near.isEmpty && self.chance(75) ? near : entries)
    if !entry.isDirectory, entry.state.type != .symbolicLink { self.focus = entry.originalPath }
    return entry
  }

  // MARK: Commands

  mutating func next(in snapshot: Snapshot) -> Choice {
    let choice: Choice? =
      switch self.number(below: 100) {
      case ..<20: nil
      case ..<28: self.changeOfContent(snapshot)
      case ..<52: self.changeOfName(snapshot)
      case ..<70: self.changeOfRights(snapshot)
      case ..<92: self.useOfTrash(snapshot)
      default: self.changeOfDirectory(snapshot)
      }
    return choice ?? self.put(in: snapshot)
  }

  mutating func put(in snapshot: Snapshot) -> Choice {
    let isUsable: Bool = self.focus.parentPath == self.root || snapshot[self.focus.parentPath]?.isLive == true
    if !isUsable || self.chance(25) { self.focus = self.path(in: snapshot) }
    let (path, content, mode) = (self.focus, self.content(), self.mode())
    let user = self.user(for: snapshot[path], ownerPercent: 75)
    return (self.chance(80) ? .put(path, content, mode) : .stream(path, content, mode), user)
  }

  private mutating func changeOfContent(_ snapshot: Snapshot) -> Choice? {
    guard let file = self.file(in: snapshot) else { return nil }
    let link = "\(file.directory)/link"
    let action: Action =
      switch self.number(below: 8) {
      case 0: .append(file.path, self.content())
      case 1, 2: .overwrite(file.path, self.content())
      case 3: .truncate(file.path)
      case 4, 5: .putWhileOpen(file.path, self.content(), late: self.content(sectorCount: 1))
      default: snapshot[link] == nil ? .makeSymbolicLink(link) : .put(link, self.content(), self.mode())
      }
    return (action, self.user(for: file))
  }

  private mutating func changeOfName(_ snapshot: Snapshot) -> Choice? {
    guard let file = self.file(in: snapshot) else { return nil }
    var other = file.path
    while other == file.path { other = self.path(in: snapshot) }
    let user = self.user(for: file, ownerPercent: 40)
    switch self.number(below: 12) {
    case ..<3: return (.discard(file.path), user)
    case ..<4: return (.delete(file.path, withVersions: self.chance(50)), user)
    case ..<7: return (snapshot[other] == nil ? .link(file.path, as: other) : .exchange(file.path, with: other), user)
    default:
      if self.chance(70) { self.focus = other }
      return (.rename(file.path, to: other, acceptsReaders: self.chance(20)), user)
    }
  }

  private mutating func changeOfRights(_ snapshot: Snapshot) -> Choice? {
    guard let file = self.file(in: snapshot) else { return nil }
    let user = self.user(for: file, ownerPercent: 90)
    let change: Action.RightsChange
    switch self.number(below: 16) {
    case 0: return (.changeRights(file.path, .owner(self.user())), Participants.administrator)
    case 1: return (.rekey(file.path), user)
    case 2: change = .group(user.parentPath.isEmpty ? "/" : user.parentPath)
    case ..<9: change = .mode(self.chance(40) ? 0o600 : self.mode())
    default: change = self.grantOrRevocation(for: file, permissions: [4, 4, 6, 6, 2])
    }
    return (.changeRights(file.path, change), user)
  }

  private mutating func grantOrRevocation(for entry: Snapshot.Entry, permissions: [UInt8]) -> Action.RightsChange {
    if !entry.rights.grants.isEmpty, self.chance(70) { return .revoke(self.pick(entry.rights.grants.keys.sorted())) }
    let (user, permission) = (self.pick(self.users.filter { $0 != entry.rights.owner }), self.pick(permissions))
    return .grant(user, permission, withKey: permission & Rights.read != 0 && self.chance(70))
  }

  private mutating func useOfTrash(_ snapshot: Snapshot) -> Choice? {
    guard let item = self.focused(among: snapshot.entries.filter { !$0.isLive && $0.state.type != .symbolicLink })
    else { return nil }
    let present = snapshot[item.originalPath]
    let user = self.user(for: self.chance(50) ? item : present ?? item)
    if item.isDirectory { return (.restore(item.path, to: self.directoryPath(), replaces: false), user) }
    let action: Action =
      switch self.number(below: 16) {
      case 0: .delete(item.path, withVersions: self.chance(50))
      case 1: .link(item.path, as: self.path(in: snapshot))
      case 2: .changeRights(item.path, .mode(self.mode()))
      case ..<7: .restore(item.path, to: self.path(in: snapshot), replaces: self.chance(50))
      default:
        present == nil
          ? .restore(item.path, to: item.originalPath, replaces: false)
          : .restoreInPlace(item.path, of: item.originalPath)
      }
    return (action, user)
  }

  private mutating func changeOfDirectory(_ snapshot: Snapshot) -> Choice? {
    if self.chance(60) { return self.changeOfManagedDirectory(in: snapshot) }
    let (path, other) = (self.directoryPath(), self.directoryPath())
    guard snapshot[path] != nil else { return (.makeDirectory(path), self.user()) }
    return (path == other ? .discard(path) : .rename(path, to: other, acceptsReaders: false), self.user())
  }

  mutating func changeOfManagedDirectory(in snapshot: Snapshot) -> Choice {
    let path = self.managedDirectory
    guard let directory = snapshot[path] else { return (.makeDirectory(path), Participants.administrator) }
    let action: Action =
      switch self.number(below: 8) {
      case 0: .setTrashRule(path, directory.state.trashRule == .asAbove ? .kept(seconds: 0) : .asAbove)
      case ..<5: .changeRights(path, .mode(self.pick(Self.directoryModes)))
      default: .changeRights(path, self.grantOrRevocation(for: directory, permissions: [7]))
      }
    return (action, Participants.administrator)
  }
}
