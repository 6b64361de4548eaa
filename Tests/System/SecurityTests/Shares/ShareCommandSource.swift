// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// Chooses random commands. It prefers those that can succeed, and those at the edge of a share.
struct ShareCommandSource {
  let world: ShareWorld

  /// Ann's share with files of its members, and folders of Bob and Cat.
  func setup() -> [ShareCommand] {
    let (world, people) = (self.world, ShareWorld.people)
    let homes = ["/ann", "/bob", "/cat"].map { world.root + $0 }
    var commands = zip(people, homes).map { ShareCommand($0, .mkdir(self.directoryMode()), $1) }
    let writers = world.chance(60) ? people : Array(people.prefix(2))
    commands.append(.init(people[0], .share(with: Array(writers.dropFirst())), homes[0]))
    commands.append(.init(world.pick(writers), .mkdir(self.directoryMode()), homes[0] + "/d"))
    for path in [homes[0] + "/a", homes[0] + "/d/a"] {
      let author = world.pick(writers)
      commands.append(.init(author, .put(self.fileMode()), path))
      if world.chance(40) { commands.append(.init(author, self.grant(preferring: author), path)) }
    }
    commands.append(.init(people[1], .put(self.fileMode()), homes[1] + "/a"))
    if world.chance(25) { commands.append(.init(people[2], .share(with: [people[1]]), homes[2])) }
    if world.chance(30) { commands.append(.init(people[0], .unshare(writers[writers.count - 1]), homes[0])) }
    return commands
  }

  /// First commands that prepare a situation which short random histories would rarely reach.
  func opening() -> [ShareCommand] {
    let (world, ann, bob, cat) = (self.world, ShareWorld.people[0], ShareWorld.people[1], ShareWorld.people[2])
    let (share, home, link) = (world.root + "/ann", world.root + "/bob", world.root + "/link")
    let byNewcomer: ShareCommand.Action = world.pick([.discard, .move(to: world.root + "/cat/d")])
    return world.pick([
      [], [], [], [],
      [.init(bob, world.pick([.discard, .put(0o600)]), home + "/a"), .init(bob, .share(with: [ann]), home)],
      [.init(ann, .link(as: link), share + "/a"), .init(ann, .discard, world.pick([link, share + "/a"]))],
      [
        .init(cat, .chmod(0o777), world.root + "/cat"), .init(bob, .mkdir(0o777), world.root + "/cat/d"),
        .init(cat, .chmod(0o700), world.root + "/cat"),
      ],
      [
        .init(ann, .unshare(cat), share), .init(bob, .discard, share + "/d/a"), .init(ann, .share(with: [cat]), share),
        .init(cat, byNewcomer, share + "/d"),
      ],
    ])
  }

  func next(in tree: SharedTree) -> ShareCommand {
    let (world, folders) = (self.world, Array(tree.directories.dropFirst()))
    guard !folders.isEmpty else { return .init(ShareWorld.people[0], .mkdir(0o777), world.root + "/d") }
    guard !tree.files.isEmpty else { return self.creation(.put(self.fileMode()), in: tree) }
    let (file, folder) = (world.pick(tree.files), world.pick(folders))
    let shared = world.pick(folders) { $0.info.share != nil }
    let withTrash = world.pick(folders) { folder in tree.items.contains { $0.isWithin(folder.path) } }
    switch world.pick(Array(0..<(tree.items.isEmpty ? 26 : 32))) {
    case 0: return self.creation(.put(self.fileMode()), in: tree)
    case 1: return self.creation(.mkdir(self.directoryMode()), in: tree)
    case 2...4: return .init(self.person(file.mayWrite), .put(self.fileMode()), file.path)
    case 5...7: return self.move(file, in: tree)
    case 8...10: return self.move(world.pick(folders) { $0.info.share?.members.isEmpty != false }, in: tree)
    case 11:
      let other = world.pick(tree.files + folders) { $0.share?.folder != file.share?.folder }
      return .init(self.remover(of: [file, other], in: tree), .exchange(with: other.path), file.path)
    case 12...13:
      let person = self.manager(of: file)
      return .init(person, .link(as: self.target(for: file, person, in: tree)), file.path)
    case 14...17:
      let entry = world.chance(25) ? withTrash : world.pick(tree.files) { $0.info.linkCount > 1 }
      return .init(self.remover(of: [entry], in: tree), .discard, entry.path)
    case 18...19, 26:
      let member = world.pick(ShareWorld.people) { !withTrash.mayWrite($0) }
      return .init(self.manager(of: withTrash), .share(with: [member], readOnly: world.chance(25)), withTrash.path)
    case 20...21:
      let member = world.pick(ShareWorld.people) { shared.mayRead($0) && $0 != shared.info.share?.manager }
      return .init(self.manager(of: shared), .unshare(member), shared.path)
    case 22: return .init(self.manager(of: shared), .end, shared.path)
    case 23: return .init(self.manager(of: file), self.grant(preferring: world.pick(ShareWorld.people)), file.path)
    case 24: return .init(self.manager(of: file), world.pick([.chmod(0), .chmod(0o666), .chgrp]), file.path)
    case 25: return .init(self.manager(of: folder), .chmod(self.directoryMode()), folder.path)
    default:
      let item = world.pick(tree.items) { $0.info.linkCount > 1 }
      if world.chance(40) { return self.move(item, in: tree) }
      let target = (tree.parent(of: item.path)?.path ?? "") + "/" + (item.trash?.originalName ?? "")
      return .init(self.remover(of: [item], in: tree), world.chance(20) ? .delete : .move(to: target), item.path)
    }
  }

  private func fileMode() -> FileMode { self.world.pick([0o600, 0o644, 0o666, 0o444]) }
  private func directoryMode() -> FileMode { self.world.pick([0o700, 0o755, 0o777]) }

  private func grant(preferring person: String) -> ShareCommand.Action {
    let holder = self.world.pick([person, person, person, person + "@laptop", ShareWorld.group, "/"])
    return .grant(holder, permission: self.world.pick([4, 6]), withKey: self.world.chance(50))
  }

  private func person(_ isAble: (String) -> Bool) -> String {
    self.world.pick(ShareWorld.people + ShareWorld.people + [ShareWorld.rootOwner], preferring: isAble)
  }

  private func manager(of entry: SharedTree.Entry) -> String {
    self.person { $0 == entry.share?.people.manager ?? entry.info.owner || $0 == ShareWorld.rootOwner }
  }

  private func remover(of entries: [SharedTree.Entry], in tree: SharedTree) -> String {
    self.person { person in entries.allSatisfy { tree.parent(of: $0.path)?.mayRemoveFiles(person) == true } }
  }

  private func creation(_ action: ShareCommand.Action, in tree: SharedTree) -> ShareCommand {
    let directory = self.world.pick(tree.directories)
    return .init(self.person(directory.mayWrite), action, directory.path + self.world.pick(["/b", "/c"]))
  }

  private func move(_ entry: SharedTree.Entry, in tree: SharedTree) -> ShareCommand {
    let person = self.remover(of: [entry], in: tree)
    let target = self.target(for: entry, person, in: tree)
    return .init(person, .move(to: target, acceptsReaders: self.world.chance(50)), entry.path)
  }

  private func target(for entry: SharedTree.Entry, _ person: String, in tree: SharedTree) -> String {
    let directory = self.world.pick(tree.directories) {
      $0.mayWrite(person) && !$0.isWithin(entry.path) && $0.path != tree.parent(of: entry.path)?.path
    }
    return directory.path + self.world.pick(["/a", "/b", "/c", "/e"])
  }
}
