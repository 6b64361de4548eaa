// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import SwiftProtobuf
package import Trust

/// The ``PathAccess`` of all callers at once, for the files in one directory. It explains access, and never decides it.
///
/// Begin with `Audience()`, and call ``enter(_:isCutOff:)`` for each directory from the root down.
package struct Audience: Hashable, Sendable {
  /// The most principals and groups that an audience tells apart, and the most key holders.
  package static let namesMax: Int = 256
  /// Limits the work for a deep path with long access lists.
  private static let checksMax: Int = 20_000
  /// Random, so that no access list can name it.
  private static let unusedName: PathComponent? = try? PathComponent(String(UInt64.random(in: 0...UInt64.max)))

  /// Outside shares: the way of each principal or group. Unlisted principals count as their innermost listed group.
  package private(set) var passage: [AccessEntry.Subject: PathAccess.Way] = [.group(.root): PathAccess.start.way]
  private var isOpenToAnonymous: Bool = true
  package private(set) var share: Share?
  /// The depth of the shared folder.
  package private(set) var shareDepth: Int = 0
  /// The holders of keys that open the directory, each with the depth of its highest key.
  package private(set) var keyHolders: [TreePath: Int] = [:]
  /// Whether more callers may have access than this audience shows.
  package private(set) var isPartial: Bool = false
  /// The number of directories entered.
  private var depth: Int = 0
  private var checkCount: Int = 0

  package init() {}

  /// A caller that stands for a principal, or for the members of a group that no rule names.
  package static func caller(for subject: AccessEntry.Subject) -> CallerIdentity {
    switch subject {
    case .principal(let path): .principal(path)
    case .group(let path): .principal(TreePath(found: path.components + [self.unusedName].compactMap(\.self)))
    }
  }

  /// The principals and groups that a file's rules and readcaps name.
  package static func subjects(of file: some AccessAttributes) -> [AccessEntry.Subject] {
    let holders: [AccessEntry.Subject] = file.readcapHolders.map { .principal($0) }
    return [.principal(file.rules.owner), .group(file.rules.group)] + file.rules.entries.map(\.subject) + holders
  }

  /// The principals and groups whose access to a file here can differ from that of the groups around them.
  package func subjects(for file: some AccessAttributes) -> Set<AccessEntry.Subject> {
    var people: [TreePath] = Array(self.keyHolders.keys)
    if let share = file.share ?? self.share { people += [share.manager] + share.members.map(\.person) }
    return Set(Self.subjects(of: file) + [.group(.root)] + people.map { .principal($0) }).union(self.passage.keys)
  }

  /// The innermost of some groups that contains a subject.
  package static func group(
    around subject: AccessEntry.Subject, among subjects: some Sequence<AccessEntry.Subject>
  ) -> AccessEntry.Subject? {
    var innermost: TreePath?
    for case .group(let group) in subjects where group.isAncestor(of: subject.path) {
      if group.bytes.count > innermost?.bytes.count ?? 0 { innermost = group }
    }
    return innermost.map { .group($0) }
  }

  /// - Parameter subject: nil for anonymous callers.
  package func access(of subject: AccessEntry.Subject?) -> PathAccess {
    if let share = self.share { return .inside(share, for: subject.map(Self.caller) ?? .anonymous) }
    if let subject { return .unshared(self.passage[subject] ?? self.passageOfGroup(around: subject)) }
    guard self.isOpenToAnonymous else { return .belowClosedDirectory }
    return self.passage[.group(.root)] == .start ? .start : .open
  }

  private func passageOfGroup(around subject: AccessEntry.Subject) -> PathAccess.Way {
    Self.group(around: subject, among: self.passage.keys).flatMap { self.passage[$0] } ?? .closed
  }

  package mutating func enter(_ directory: some AccessAttributes, isCutOff: Bool) {
    defer { self.depth += 1 }
    if isCutOff { self.keyHolders = [:] }
    for holder in directory.readcapHolders where self.keyHolders[holder] == nil {
      if self.keyHolders.count < Self.namesMax { self.keyHolders[holder] = self.depth } else { self.isPartial = true }
    }
    if let share = directory.share {
      self = self.withKeysOnly
      (self.share, self.shareDepth) = (share, self.depth)
    }
    guard self.share == nil else { return }
    self.isOpenToAnonymous = self.access(of: nil).entering(directory, for: .anonymous).isOpen
    let subjects: Set<AccessEntry.Subject> = Set(self.passage.keys).union(Self.subjects(of: directory))
    self.checkCount += subjects.count
    guard subjects.count <= Self.namesMax, self.checkCount <= Self.checksMax else {
      (self.passage, self.isPartial) = ([:], true)
      return
    }
    var passage: [AccessEntry.Subject: PathAccess.Way] = [:]
    for subject in subjects {
      passage[subject] = self.access(of: subject).entering(directory, for: Self.caller(for: subject)).way
    }
    self.passage = passage
    self.passage = passage.filter { $0.value != self.passageOfGroup(around: $0.key) }
  }

  /// The part that matters for a shared folder in this directory.
  package var withKeysOnly: Audience {
    var audience: Audience = self
    (audience.passage, audience.isOpenToAnonymous, audience.share, audience.shareDepth) = ([:], false, nil, 0)
    return audience
  }

  /// The part for a caller that may not see the directories on the way, and is no member of their share.
  package func limited(to caller: CallerIdentity, way: PathAccess.Way) -> Audience {
    var audience: Audience = self.withKeysOnly
    (audience.isPartial, audience.depth) = (true, 0)
    audience.keyHolders = self.keyHolders.filter { caller.usesKey(of: $0.key) }.mapValues { _ in 0 }
    if self.share != nil { audience.share = PathAccess.unknown.share }
    if way != .closed, let path = caller.path { audience.passage[.principal(path)] = way }
    return audience
  }

  package init(_ message: Blocktree_V1_Audience) throws(RecordError) {
    guard message.passage.count <= Self.namesMax, message.keys.count <= Self.namesMax else {
      throw .tooLarge("audience")
    }
    self.passage = [:]
    for entry in message.passage {
      let path: TreePath = try TreePath(field: "passage", entry.path)
      guard let way = PathAccess.Way(rawValue: entry.permission) else { throw .contradiction("passage") }
      self.passage[entry.isGroup ? .group(path) : .principal(path)] = way
    }
    for key in message.keys { self.keyHolders[try TreePath(field: "keys", key.holder)] = Int(key.depth) }
    if message.hasShare { self.share = try Share(message.share) }
    (self.isOpenToAnonymous, self.isPartial) = (message.isOpenToAnonymous, message.isPartial)
    (self.shareDepth, self.depth) = (Int(message.shareDepth), Int(message.depth))
  }

  package var message: Blocktree_V1_Audience {
    var message: Blocktree_V1_Audience = Blocktree_V1_Audience()
    for (subject, way) in self.passage.sorted(by: { $0.key.path < $1.key.path }) {
      let isGroup: Bool = subject == .group(subject.path)
      message.passage.append(
        .with { ($0.path, $0.isGroup, $0.permission) = (subject.path.description, isGroup, way.rawValue) })
    }
    for (holder, depth) in self.keyHolders.sorted(by: { $0.key < $1.key }) {
      message.keys.append(.with { ($0.holder, $0.depth) = (holder.description, UInt32(clamping: depth)) })
    }
    if let share = self.share { message.share = share.message }
    (message.isOpenToAnonymous, message.isPartial) = (self.isOpenToAnonymous, self.isPartial)
    (message.shareDepth, message.depth) = (UInt32(clamping: self.shareDepth), UInt32(clamping: self.depth))
    return message
  }
}

extension AccessEntry.Subject {
  /// The path of the principal, or of the group's directory.
  package var path: TreePath {
    switch self {
    case .principal(let path), .group(let path): path
    }
  }
}
