// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// One person's change to a tree with shared folders.
struct ShareCommand {
  enum Action: Equatable {
    case put(FileMode)
    case mkdir(FileMode)
    case chmod(FileMode)
    case chgrp
    case grant(String, permission: UInt8, withKey: Bool)
    /// Restores the file if it is in the trash.
    case move(to: String, acceptsReaders: Bool = true)
    case exchange(with: String)
    case link(as: String)
    case discard
    case delete
    case share(with: [String], readOnly: Bool = false)
    case unshare(String)
    case end
  }

  let person: String
  let action: Action
  let path: String

  init(_ person: String, _ action: Action, _ path: String) {
    (self.person, self.action, self.path) = (person, action, path)
  }

  var paths: [String] {
    switch self.action {
    case .move(let target, _), .exchange(let target), .link(let target): [self.path, target]
    default: [self.path]
    }
  }

  var moves: [(from: String, to: String)] {
    switch self.action {
    case .move(let target, _): [(self.path, target)]
    case .exchange(let other): [(self.path, other), (other, self.path)]
    default: []
    }
  }

  /// The path whose present file can go to the trash.
  var displacedPath: String? {
    switch self.action {
    case .put, .discard: self.path
    case .move(let target, _): target
    default: nil
    }
  }

  func run(in world: ShareWorld) async throws {
    let (client, path) = (world.client(self.person), self.path)
    world.log.append("\(client.profile.path ?? ""): \(path) \(self.action)")
    switch self.action {
    case .put(let mode): try await client.write([1], to: path, mode: mode)
    case .mkdir(let mode): try await client.makeDirectory(path, mode: mode)
    case .chmod(let mode): try await client.setAttributes(path, AttributeChanges(mode: mode))
    case .chgrp: try await client.setAttributes(path, AttributeChanges(group: ShareWorld.group))
    case .grant(let holder, let permission, let withKey):
      let isGroup = ["/", ShareWorld.group].contains(holder)
      try await client.grant(path, to: holder, isGroup: isGroup, permission: permission, withKey: withKey && !isGroup)
    case .move(let target, let acceptsReaders):
      try await client.rename(path, to: target, replaces: true, acceptsReaders: acceptsReaders)
    case .exchange(let other): try await client.exchange(path, with: other)
    case .link(let name): try await client.makeLink(name, to: path)
    case .discard: try await client.discard(path, .any, withContents: true)
    case .delete: try await client.removeLeavingVersions(path, .any)
    case .share(let people, let readOnly): _ = try await client.share(path, with: people, readOnly: readOnly)
    case .unshare(let member): _ = try await client.unshare(path, from: [member])
    case .end: _ = try await client.endShare(path)
    }
  }
}

/// A command that has run.
struct ShareStep {
  let command: ShareCommand
  let refusal: BlocktreeError?
  let before: SharedTree
  let after: SharedTree

  var person: String { self.command.person }
  /// The person who gets the files that leave their share.
  var heir: String {
    self.command.action == .end ? self.before[self.command.path]?.info.share?.manager ?? self.person : self.person
  }
  var succeeded: Bool { self.refusal == nil }
  var lacksConsent: Bool { self.refusal?.metadata["cause"] == "CONSENT" }
}
