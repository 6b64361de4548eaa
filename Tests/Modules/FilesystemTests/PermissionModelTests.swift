// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inodes
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

/// A simple implementation of the documented permissions, with strings and numbers only, independent of the
/// filesystem's code.
private struct PermissionModel {
  struct Line: Hashable {
    let isGroup: Bool
    let who: String
    let bits: UInt32
  }

  struct Node: Hashable {
    var isDirectory: Bool
    var owner: String
    var group: String
    var mode: UInt32
    var lines: [Line]
  }

  enum Caller: Hashable, CaseIterable {
    case anonymous, owner, ann, bob, eve, machine

    /// The path of the credential; nil for anonymous callers.
    var path: String? {
      switch self {
      case .anonymous: nil
      case .owner: "/owner"
      case .ann: "/people/ann"
      case .bob: "/people/bob"
      case .eve: "/team/eve"
      case .machine: "/people/machine"
      }
    }

    var identity: CallerIdentity {
      guard let path else { return .anonymous }
      return self == .machine ? .process(TestDomains.path(path)) : .principal(TestDomains.path(path))
    }

    /// Whether the caller has the root directory's key, which opens everything.
    var hasKey: Bool { self == .owner }

    func isMember(of group: String) -> Bool {
      guard let path, self != .machine else { return false }
      return group == "/" || path.hasPrefix(group + "/")
    }
  }

  var nodes: [String: Node]

  static func parent(_ path: String) -> String {
    let names = path.split(separator: "/").dropLast()
    return "/" + names.joined(separator: "/")
  }

  /// Whether a node's rules give a caller all of these bits.
  ///
  /// - Parameter isClosed: Whether only entries for this very caller count.
  static func gives(_ node: Node, _ bits: UInt32, to caller: Caller, isClosed: Bool = false) -> Bool {
    let others = isClosed ? 0 : node.mode & 7
    guard let path = caller.path else { return !isClosed && bits & 2 == 0 && others & bits == bits }
    if path == node.owner { return node.mode >> 6 & 7 & bits == bits }
    let own = node.lines.filter { !$0.isGroup && $0.who == path }
    if !own.isEmpty { return own.reduce(0) { $0 | $1.bits } & bits == bits }
    var groups: [UInt32] = []
    if caller.isMember(of: node.group) { groups.append(isClosed && node.group == "/" ? 0 : node.mode >> 3 & 7) }
    for line in node.lines where line.isGroup && caller.isMember(of: line.who) && !(isClosed && line.who == "/") {
      groups.append(line.bits)
    }
    if !groups.isEmpty { return groups.contains { $0 & bits == bits } }
    return others & bits == bits
  }

  /// Whether a caller may pass all directories above a path.
  func mayPass(to path: String, _ caller: Caller) -> Bool {
    var directory = path
    repeat {
      directory = Self.parent(directory)
      guard let node = self.nodes[directory] else { return false }
      if !Self.gives(node, caller == .anonymous ? 5 : 1, to: caller) { return false }
    } while directory != "/"
    return true
  }

  static func names(_ caller: Caller, in node: Node) -> Bool {
    caller.hasKey || caller.path == node.owner || node.group != "/" && caller.isMember(of: node.group)
      || node.lines.contains { $0.isGroup ? caller.isMember(of: $0.who) : $0.who == caller.path }
  }

  private var isPrivate: Bool { self.nodes["/"].map { $0.mode & 5 != 5 } ?? false }

  /// Whether the domain is private, and a caller may pass a directory and all above it, but none names the caller.
  func onlyPasses(_ directory: String, _ caller: Caller) -> Bool {
    guard self.isPrivate, let node = self.nodes[directory], !Self.names(caller, in: node) else { return false }
    return self.mayPass(to: directory + "/x", caller)
      && (directory == "/" || self.onlyPasses(Self.parent(directory), caller))
  }

  /// Whether a caller may list a directory, perhaps with a filter.
  func mayList(_ path: String, _ caller: Caller) -> Bool {
    guard let node = self.nodes[path] else { return false }
    return self.may(4, path, caller) || self.onlyPasses(path, caller) && Self.gives(node, 4, to: caller)
  }

  /// Whether a caller may describe a file by its id, without knowing its path.
  func mayFind(_ path: String, _ caller: Caller) -> Bool {
    guard let node = self.nodes[path], self.may(0, path, caller) else { return false }
    return path == "/" || !self.onlyPasses(Self.parent(path), caller) || Self.names(caller, in: node)
  }

  /// Whether a caller may use an existing file with these bits; 0 means to describe it.
  func may(_ bits: UInt32, _ path: String, _ caller: Caller) -> Bool {
    guard let node = self.nodes[path] else { return false }
    if caller.hasKey, bits & 2 == 0 { return true }
    if caller != .anonymous, path == "/" ? self.isPrivate && bits != 0 : self.onlyPasses(Self.parent(path), caller) {
      var counting = node
      if !node.isDirectory || !Self.names(caller, in: node) { counting.mode &= node.group == "/" ? 0o700 : 0o770 }
      if bits != 0 { return Self.gives(counting, bits, to: caller) }
      return caller.path == node.owner || node.isDirectory && Self.gives(node, 1, to: caller)
        || [4, 2, 1].contains { Self.gives(counting, $0, to: caller) }
    }
    if path == "/" { return Self.gives(node, caller == .anonymous ? 5 | bits : bits, to: caller) }
    if self.mayPass(to: path, caller) { return Self.gives(node, bits, to: caller) }
    // Owners can always describe their files, because they may change the mode.
    if bits == 0, caller.path == node.owner { return true }
    let wanted: [UInt32] = bits == 0 ? [4, 2, 1] : [bits]
    return caller != .anonymous && wanted.contains { Self.gives(node, $0, to: caller, isClosed: true) }
  }

  /// Whether a caller may change mode, group and access list.
  func mayRule(_ path: String, _ caller: Caller) -> Bool {
    guard let node = self.nodes[path], let root = self.nodes["/"] else { return false }
    return caller.path == node.owner || caller.path == root.owner
  }

  /// Whether a caller may create a name in a directory.
  func mayMake(in directory: String, _ caller: Caller) -> Bool {
    guard caller != .anonymous, let node = self.nodes[directory] else { return false }
    return self.mayPass(to: directory + "/x", caller) && !self.onlyPasses(directory, caller)
      && Self.gives(node, 3, to: caller)
  }

  /// Whether a caller may remove a name.
  func mayTake(_ path: String, _ caller: Caller) -> Bool {
    let directory = Self.parent(path)
    guard let who = caller.path, let node = self.nodes[path], let above = self.nodes[directory] else { return false }
    let isReached = self.mayPass(to: path, caller)
    let isClosed = !isReached
    guard !self.onlyPasses(directory, caller), Self.gives(above, 3, to: caller, isClosed: isClosed) else {
      return false
    }
    if above.mode & 0o1000 != 0, above.owner != who, node.owner != who { return false }
    return true
  }

  /// Whether a caller may learn that a name exists.
  func mayKnow(_ path: String, _ caller: Caller) -> Bool {
    if caller.hasKey || self.may(0, path, caller) { return true }
    if self.mayPass(to: path, caller) { return !self.onlyPasses(Self.parent(path), caller) }
    guard let above = self.nodes[Self.parent(path)] else { return false }
    return caller != .anonymous && Self.gives(above, 1, to: caller, isClosed: true)
  }
}

extension PermissionModel.Node {
  fileprivate static func random(isDirectory: Bool, _ random: inout SeededRandom) -> Self {
    let people = ["/owner", "/people/ann", "/people/bob", "/team/eve", "/people/machine"]
    let groups = ["/", "/people", "/team", "/people/machine"]
    let lines: [PermissionModel.Line] = (0..<random.number(0...3)).map { _ in
      let isGroup = random.bool()
      return .init(
        isGroup: isGroup, who: random.pick(isGroup ? groups : people), bits: UInt32(random.number(1...7)))
    }
    // Usually modes that people choose.
    let usual: [UInt32] =
      isDirectory ? [0o755, 0o700, 0o711, 0o750, 0o1777, 0o770] : [0o644, 0o600, 0o640, 0o666, 0o604]
    return .init(
      isDirectory: isDirectory, owner: random.pick(people), group: random.pick(groups),
      mode: random.chance(60) ? random.pick(usual) : UInt32(random.number(0...0o1777)),
      lines: random.chance(60) ? [] : lines)
  }

  fileprivate var change: AttributeChange {
    var change = AttributeChange()
    change.mode = Mode(truncating: self.mode)
    change.owner = path(self.owner)
    change.group = path(self.group)
    change.access = self.lines.map {
      AccessEntry($0.isGroup ? .group(path($0.who)) : .principal(path($0.who)), Permission(rawValue: UInt8($0.bits)))
    }
    return change
  }
}

extension SeededRandom {
  fileprivate mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[self.number(0...elements.count - 1)]
  }
}

/// The outcome of an operation.
private func outcome(_ body: () async throws -> Void) async -> String {
  do {
    try await body()
    return "done"
  } catch {
    return "\(error)"
  }
}

@Suite("Permissions")
struct PermissionModelTests {
  private static let directories = ["/a", "/a/b", "/a/b/c", "/d"]
  private static let files = ["/f", "/a/f", "/a/b/f", "/a/b/c/f", "/d/f"]

  /// Creates a tree with random rules, and the same tree in the model.
  private func grow(
    _ filesystem: Filesystem, _ random: inout SeededRandom
  ) async throws -> PermissionModel {
    var model = PermissionModel(nodes: [:])
    for name in Self.directories { try await filesystem.makeDirectory(name) }
    for name in Self.files { try await filesystem.put(name, [1]) }
    for name in ["/"] + Self.directories + Self.files {
      var node = PermissionModel.Node.random(isDirectory: !name.hasSuffix("f"), &random)
      // The owner of the root directory can set the rules of every file.
      if name == "/" { node.owner = "/owner" }
      model.nodes[name] = node
    }
    // Deepest first, so that the owner can still reach everything.
    for (name, node) in model.nodes.sorted(by: { $0.key.count > $1.key.count }) {
      _ = try await filesystem.setAttributes(path(name), follow: false, node.change, filesystem.asOwner)
    }
    return model
  }

  private func ids(_ model: PermissionModel, _ filesystem: Filesystem) async throws -> [String: FileID] {
    var ids: [String: FileID] = [:]
    for name in model.nodes.keys {
      ids[name] = try await filesystem.stat(path(name), follow: false, for: InProcessDomain.owner).fileID
    }
    return ids
  }

  @Test("Random access rules give the same permissions as a simple model", arguments: Seeds.random(usually(2, soak: 6)))
  func model(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let model = try await self.grow(filesystem, &random)
      let ids = try await self.ids(model, filesystem)
      for (name, node) in model.nodes.sorted(by: { $0.key < $1.key }) {
        for caller in PermissionModel.Caller.allCases {
          let (who, at) = (caller.identity, path(name))
          let hint = Comment("\(caller) at \(name), seed \(seed): \(model.nodes)")
          let seen = await outcome { _ = try await filesystem.stat(at, follow: false, for: who) }
          #expect((seen == "done") == model.may(0, name, caller), hint)
          // Also by file id, with a wrong path.
          let known = FileReference(path("/elsewhere"), .init(try #require(ids[name])))
          let found = await outcome { _ = try await filesystem.stat(known, follow: false, for: who) }
          #expect((found == "done") == model.mayFind(name, caller), hint)
          let read = await outcome {
            if node.isDirectory {
              _ = try await filesystem.list(at, after: [], count: 10, withInfo: false, for: who)
            } else {
              _ = try await filesystem.get(name, as: who)
            }
          }
          #expect(
            (read == "done") == (node.isDirectory ? model.mayList(name, caller) : model.may(4, name, caller)), hint)
          if node.isDirectory {
            let made = await outcome {
              _ = try await filesystem.makeDirectory(
                name == "/" ? "/new" : name + "/new", as: OperationContext(caller: who))
            }
            #expect((made == "done") == model.mayMake(in: name, caller), hint)
            if made == "done" {
              try await self.removeAsOwner(name == "/" ? "/new" : name + "/new", filesystem, model)
            }
          } else {
            let written = await outcome {
              _ = try await filesystem.write([1], to: at, at: 0, OperationContext(caller: who))
            }
            #expect((written == "done") == (caller != .anonymous && model.may(2, name, caller)), hint)
          }
        }
      }
      // Each attempt needs a file of its own, because a successful one removes it.
      for name in Self.files {
        for caller in PermissionModel.Caller.allCases {
          let removed = await outcome {
            try await filesystem.remove(path(name), expecting: .file, OperationContext(caller: caller.identity))
          }
          let hint = Comment("\(caller) removes \(name), seed \(seed): \(model.nodes)")
          #expect((removed == "done") == model.mayTake(name, caller), hint)
          if removed == "done" { break }
        }
      }
    }
  }

  /// All attribute changes that do not affect permissions, and whether the caller may make them.
  private func changes(
    _ name: String, _ model: PermissionModel, by caller: PermissionModel.Caller, byID: Bool = false
  ) throws -> [(what: String, change: AttributeChange, isPermitted: Bool)] {
    guard let node = model.nodes[name] else { return [] }
    let same = node.change
    let isNamed = caller != .anonymous
    let (mayRule, mayWrite) = (model.mayRule(name, caller), isNamed && model.may(2, name, caller))
    var changes: [(what: String, change: AttributeChange, isPermitted: Bool)] = []
    func add(_ what: String, _ isPermitted: Bool, _ set: (inout AttributeChange) throws -> Void) rethrows {
      var change = AttributeChange()
      try set(&change)
      changes.append((what, change, isPermitted))
    }
    add("nothing", isNamed && (byID ? model.mayFind(name, caller) : model.may(0, name, caller))) { _ in }
    add("modified", mayRule || mayWrite) { $0.modified = 5 }
    add("accessed", mayRule || mayWrite) { $0.accessed = 6 }
    add("mode", mayRule) { $0.mode = same.mode }
    add("mode and times", mayRule) { ($0.mode, $0.modified) = (same.mode, 7) }
    add("group", mayRule) { $0.group = same.group }
    add("access", mayRule) { $0.access = same.access }
    add("the same owner", mayRule) { $0.owner = same.owner }
    add("unix", mayRule) { $0.unix = UnixAttributes(uid: 1_000) }
    add("set-id bits", mayRule) { $0.clearsSetID = true }
    if node.isDirectory { try add("trash", mayRule) { $0.trash = try TrashRule(keptSeconds: nil) } }
    // The owner of the root directory could change the owner.
    if caller != .owner { add("another owner", false) { $0.owner = path("/somebody") } }
    return changes
  }

  @Test(
    "Permissions for attributes equal the model's by path, by id, and for open files",
    arguments: Seeds.random(usually(2, soak: 6)))
  func attributes(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let model = try await self.grow(filesystem, &random)
      let ids = try await self.ids(model, filesystem)
      for (name, node) in model.nodes.sorted(by: { $0.key < $1.key }) {
        let id = try #require(ids[name])
        for caller in PermissionModel.Caller.allCases {
          let request = OperationContext(caller: caller.identity)
          let (mayRead, mayWrite) = (model.may(4, name, caller), caller != .anonymous && model.may(2, name, caller))
          let hint = "\(caller) at \(name), seed \(seed): \(model.nodes)"
          for place in [FileReference(path(name)), FileReference(path("/elsewhere"), .init(id))] {
            for (what, change, isPermitted) in try self.changes(name, model, by: caller, byID: place.fileByID != nil) {
              let before = try await filesystem.stat(path(name), follow: false, for: InProcessDomain.owner)
              let set = await outcome { _ = try await filesystem.setAttributes(place, follow: false, change, request) }
              #expect((set == "done") == isPermitted, "\(what), \(hint)")
              let after = try await filesystem.stat(path(name), follow: false, for: InProcessDomain.owner)
              if !isPermitted || what == "nothing" { #expect(after == before, "\(what), \(hint)") }
            }
            let read = await outcome {
              _ = try await filesystem.extendedAttributes(of: place, follow: false, for: caller.identity)
            }
            #expect((read == "done") == mayRead, "extended attributes, \(hint)")
            let changed = await outcome {
              _ = try await filesystem.changeExtendedAttribute("user.a", of: place, follow: false, .set([1]), request)
            }
            #expect((changed == "done") == mayWrite, "an extended attribute, \(hint)")
            if node.isDirectory { continue }
            let cut = await outcome { _ = try await filesystem.truncate(place, to: 1, request) }
            #expect((cut == "done") == mayWrite, "truncate, \(hint)")
            let permitted = try? await filesystem.file(place, for: caller.identity).permitted
            #expect(permitted?.contains(.read) ?? false == mayRead, "open, \(hint)")
            #expect(permitted?.contains(.write) ?? false == model.may(2, name, caller), "open, \(hint)")
          }
          guard node.isDirectory, mayRead else { continue }
          let listed = try await filesystem.list(
            path(name), after: [], count: 100, withInfo: true, for: caller.identity)
          for entry in listed.entries {
            let child = name == "/" ? "/\(entry.name)" : "\(name)/\(entry.name)"
            guard model.nodes[child] != nil else { continue }
            #expect((entry.info != nil) == model.may(0, child, caller), "\(child) is described, \(hint)")
            let tellsOfAttributes = entry.info?.hasExtendedAttributes != nil
            #expect(!tellsOfAttributes || model.may(4, child, caller), "\(child) tells of attributes, \(hint)")
          }
        }
      }
    }
  }

  @Test("An owner without any permission can restore it, also in a closed directory")
  func takenFromOneself() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let ann = OperationContext(caller: .principal(path("/people/ann")))
      let bob = AccessEntry.Subject.principal(path("/people/bob"))
      let closed = Mode(truncating: 0)
      try await filesystem.makeDirectory("/shut")
      try await filesystem.makeDirectory("/shut/own")
      try await filesystem.put("/shut/own/deep", [1])
      try await filesystem.put("/shut/file", [1])
      for name in ["/shut/own/deep", "/shut/own", "/shut/file"] {
        var given = AttributeChange()
        (given.owner, given.mode) = (path("/people/ann"), closed)
        _ = try await filesystem.setAttributes(path(name), follow: false, given, filesystem.asOwner)
      }
      var opened = AttributeChange()
      opened.mode = Mode(truncating: 0o700)
      let change = opened
      _ = try await filesystem.setAttributes(path("/shut"), follow: false, change, filesystem.asOwner)

      // Deepest first, through a directory that is closed to its own owner.
      for name in ["/shut/own/deep", "/shut/file", "/shut/own"] {
        #expect(try await filesystem.stat(path(name), follow: false, for: ann.caller).rules.mode == closed)
        await #expect(throws: FilesystemError.permissionDenied) {
          try await filesystem.extendedAttributes(of: path(name), follow: false, for: ann.caller)
        }
        // Other principals cannot set the mode, even with an entry in the access list.
        _ = try await filesystem.grantPermission(path(name), to: bob, .read, withKey: false, ann)
        for other in ["/people/bob", "/people/eve"] {
          let request = OperationContext(caller: .principal(path(other)))
          await #expect(throws: FilesystemError.permissionDenied) {
            try await filesystem.setAttributes(path(name), follow: false, change, request)
          }
        }
        _ = try await filesystem.revoke(path(name), from: bob, ann)
        _ = try await filesystem.setAttributes(path(name), follow: false, change, ann)
        _ = try await filesystem.extendedAttributes(of: path(name), follow: false, for: ann.caller)
      }
      #expect(try await filesystem.get("/shut/own/deep", as: ann.caller) == [1])
    }
  }

  /// Removes a file despite its directory's rules, by granting all permissions for a moment.
  private func removeAsOwner(
    _ name: String, _ filesystem: Filesystem, _ model: PermissionModel
  ) async throws {
    var ways: [String] = []
    var above = PermissionModel.parent(name)
    while true {
      ways.append(above)
      if above == "/" { break }
      above = PermissionModel.parent(above)
    }
    var open = AttributeChange()
    open.owner = path("/owner")
    open.mode = Mode(truncating: 0o777)
    // From the root down, because a closed directory blocks the way to those below.
    for directory in ways.reversed() {
      _ = try await filesystem.setAttributes(path(directory), follow: false, open, filesystem.asOwner)
    }
    try await filesystem.remove(name)
    for directory in ways {
      guard let node = model.nodes[directory] else { continue }
      _ = try await filesystem.setAttributes(path(directory), follow: false, node.change, filesystem.asOwner)
    }
  }

  @Test(
    "Callers cannot find out whether a name exists in a closed directory", arguments: Seeds.random(usually(2, soak: 4)))
  func closed(seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let model = try await self.grow(filesystem, &random)
      let ids = try await self.ids(model, filesystem)
      var compared = 0
      for name in model.nodes.keys.sorted() where name != "/" {
        for caller in PermissionModel.Caller.allCases where !model.mayKnow(name, caller) {
          compared += 1
          let above = PermissionModel.parent(name)
          let missing = above == "/" ? "/none" : above + "/none"
          for (what, call) in Self.calls {
            let there = await outcome { try await call(filesystem, name, caller.identity) }
            let notThere = await outcome { try await call(filesystem, missing, caller.identity) }
            #expect(there == notThere, "\(what) \(name) by \(caller), seed \(seed): \(model.nodes)")
            #expect(there != "done", "\(what) \(name) by \(caller), seed \(seed): \(model.nodes)")
          }
          // Nor by file id, from any directory.
          let file = try #require(ids[name])
          for seen in ["/elsewhere", "/a", "/a/b/x"] {
            for last in [nil, path(seen).last] {
              func stat(_ file: FileID) async -> String {
                await outcome {
                  let known = FileReference(path(seen), .init(file, name: last))
                  _ = try await filesystem.stat(known, follow: true, for: caller.identity)
                }
              }
              let (there, notThere) = (await stat(file), await stat(Self.nothing))
              #expect(there == notThere, "\(name) from \(seen) by \(caller), seed \(seed): \(model.nodes)")
            }
          }
        }
      }
      print("\(compared) places that somebody may not know of")
    }
  }

  /// An id that no inode has.
  private static let nothing = FileID(generation: .root, inode: 999_999_999)

  private typealias Call = @Sendable (Filesystem, String, CallerIdentity) async throws -> Void

  /// All operations that take a path.
  private static let calls: [(String, Call)] = [
    ("stat", { _ = try await $0.stat(path($1), follow: false, for: $2) }),
    (
      "stat what is known, but not there",
      { _ = try await $0.stat(FileReference(path($1), .init(Self.nothing)), follow: false, for: $2) }
    ),
    (
      "stat below what is known, but not there",
      {
        let known = FileReference(path($1 + "/x"), .init(Self.nothing, name: path("/x").last))
        _ = try await $0.stat(known, follow: true, for: $2)
      }
    ),
    ("stat below", { _ = try await $0.stat(path($1 + "/x"), follow: true, for: $2) }),
    ("list", { _ = try await $0.list(path($1), after: [], count: 1, withInfo: true, for: $2) }),
    ("read", { _ = try await $0.get($1, as: $2) }),
    ("read link", { _ = try await $0.readSymbolicLink(path($1), for: $2) }),
    ("write", { _ = try await $0.write([1], to: path($1), at: 0, OperationContext(caller: $2)) }),
    ("truncate", { _ = try await $0.truncate(path($1), to: 0, OperationContext(caller: $2)) }),
    ("put", { _ = try await $0.put($1, [1], as: OperationContext(caller: $2)) }),
    ("create", { _ = try await $0.put($1, [1], as: OperationContext(caller: $2), mustBeNew: true) }),
    ("mkdir", { _ = try await $0.makeDirectory($1, as: OperationContext(caller: $2)) }),
    (
      "mkdir -p",
      {
        _ = try await $0.makeDirectory(
          path($1), mode: Mode(truncating: 0o755), parents: true, OperationContext(caller: $2))
      }
    ),
    (
      "mkdir -p below",
      {
        _ = try await $0.makeDirectory(
          path($1 + "/x/y"), mode: Mode(truncating: 0o755), parents: true, OperationContext(caller: $2))
      }
    ),
    ("symlink", { _ = try await $0.makeSymbolicLink(path($1), target: [0x78], OperationContext(caller: $2)) }),
    ("link", { _ = try await $0.makeLink(path($1), as: path("/l"), OperationContext(caller: $2)) }),
    ("link there", { _ = try await $0.makeLink(path("/f"), as: path($1), OperationContext(caller: $2)) }),
    ("rename", { _ = try await $0.rename(path($1), to: path("/r"), noReplace: true, OperationContext(caller: $2)) }),
    (
      "rename there",
      { _ = try await $0.rename(path("/f"), to: path($1), noReplace: false, OperationContext(caller: $2)) }
    ),
    ("remove", { try await $0.remove(path($1), expecting: .any, OperationContext(caller: $2)) }),
    ("rmdir", { try await $0.remove(path($1), expecting: .directory, OperationContext(caller: $2)) }),
    (
      "chmod",
      {
        var change = AttributeChange()
        change.mode = Mode(truncating: 0o777)
        _ = try await $0.setAttributes(path($1), follow: false, change, OperationContext(caller: $2))
      }
    ),
    ("df", { _ = try await $0.statFilesystem(path($1), for: $2) }),
    (
      "grant",
      {
        _ = try await $0.grantPermission(
          path($1), to: .principal(path("/people/ann")), .read, withKey: false, OperationContext(caller: $2))
      }
    ),
    (
      "revoke",
      { _ = try await $0.revoke(path($1), from: .principal(path("/people/ann")), OperationContext(caller: $2)) }
    ),
    ("rekey", { _ = try await $0.rekey(path($1), OperationContext(caller: $2)) }),
    ("cut off", { _ = try await $0.cutOff(path($1), true, OperationContext(caller: $2)) }),
    ("drain", { _ = try await $0.beginDrain(path($1), for: $2) }),
    ("cancel a drain", { _ = try await $0.cancelDrain(path($1), for: $2) }),
    ("tasks", { _ = try await $0.tasks(at: path($1), for: $2) }),
    (
      "open",
      {
        let permitted = try await $0.file(path($1), for: $2).permitted
        guard permitted.contains(.read) else { throw FilesystemError.permissionDenied }
      }
    ),
  ]

  @Test("The owner of the root directory needs write permission like others, but can change any mode")
  func ownerOfAll() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let ann = OperationContext(caller: .principal(path("/people/ann")))
      try await filesystem.makeDirectory("/home", mode: 0o777)
      try await filesystem.put("/home/f", [1], mode: 0o600, as: ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await filesystem.write([2], to: path("/home/f"), at: 0, filesystem.asOwner)
      }
      var open = AttributeChange()
      open.mode = Mode(truncating: 0o666)
      _ = try await filesystem.setAttributes(path("/home/f"), follow: false, open, filesystem.asOwner)
      _ = try await filesystem.write([2], to: path("/home/f"), at: 0, filesystem.asOwner)
      #expect(try await filesystem.get("/home/f", as: ann.caller) == [2])
    }
  }
}
