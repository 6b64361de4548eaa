// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

/// The callers that can read and write a file, and the reasons. It applies `PathAccess`, as the services do.
package struct AccessReport: Sendable {
  package struct SharedFolder: Hashable, Sendable, Encodable {
    package var path: String
    package var manager: String
    package var writers: [String]
    package var readers: [String]
    package var isAutomatic: Bool
  }

  private typealias Subject = Trust.AccessEntry.Subject

  package private(set) var info: FileInfo
  /// The path in the domain, without symbolic links if the caller may know where they lead.
  package var path: String { self.treePath.description }
  /// For a directory: whether the caller may add files. False in the report of an ``entry(_:_:)``.
  package private(set) var callerMayWrite: Bool
  /// Whether the caller may change the access list. False in the report of an ``entry(_:_:)``.
  package private(set) var callerMayManage: Bool
  /// The owner of `/`, who can change all permissions; nil if unknown.
  package let rootOwner: String?
  /// Whether the file may have names in other directories that the report does not cover.
  package private(set) var omitsNames: Bool
  /// The trash rule that applies here, even that of a hidden directory; nil if unknown.
  package private(set) var trashRule: TrashRule?

  private var treePath: TreePath
  private var file: DescribedAttributes
  private var audience: Audience
  /// The audience of the files in this directory.
  private var inside: Audience?
  private var otherNames: [Audience]
  private let processes: Set<String>
  private let devices: Set<String>
  /// In the trash, further rules apply. So the process has checked each subject; the key nil is for anonymous callers.
  private var keptAccess: [Subject?: Permission] = [:]

  /// The report for the root directory, without the caller's own rights.
  package init(root info: FileInfo) throws(BlocktreeError) {
    var context: Blocktree_V1_AccessContext = Blocktree_V1_AccessContext()
    (context.audience, context.rootOwner) = (Audience().message, info.owner)
    try self.init(info, at: .root, context)
  }

  init(_ info: FileInfo, at path: TreePath, _ context: Blocktree_V1_AccessContext) throws(BlocktreeError) {
    guard let file = DescribedAttributes(info), let audience = try? Audience(context.audience),
      context.otherNames.count <= 64, let others = try? context.otherNames.map({ try Audience($0) })
    else { throw .malformedAnswer("access") }
    (self.info, self.file, self.audience, self.otherNames) = (info, file, audience, others)
    self.treePath = (try? TreePath(parsing: context.path)) ?? path
    (self.callerMayWrite, self.callerMayManage) = (context.callerMayWrite, context.callerMayManage)
    self.rootOwner = context.rootOwner.isEmpty ? nil : context.rootOwner
    (self.omitsNames, self.processes) = (context.omitsNames, Set(context.processes))
    self.devices = Set(context.devices)
    if context.hasTrash { self.trashRule = TrashRule(context.trash) }
    for entry in context.keptAccess {
      let path: TreePath? = try? TreePath(parsing: entry.path)
      self.keptAccess[path.map { entry.isGroup ? .group($0) : .principal($0) }] = Permission(
        rawValue: UInt8(entry.permission & 7))
    }
    self.enterDirectory()
  }

  private mutating func enterDirectory() {
    self.inside = self.info.type == .directory ? self.audience : nil
    self.inside?.enter(self.file, isCutOff: self.info.isCutOff)
  }

  /// The report for an entry of this directory, made without a call. It does not cover the entry's other names.
  package func entry(_ name: String, _ info: FileInfo) -> AccessReport? {
    guard let inside = self.inside, let file = DescribedAttributes(info), let path = try? self.treePath.appending(name)
    else { return nil }
    var report: AccessReport = self
    (report.info, report.file, report.treePath, report.audience) = (info, file, path, inside)
    (report.callerMayWrite, report.callerMayManage) = (false, false)
    report.omitsNames = info.type != .directory && info.linkCount > 1
    report.trashRule = nil
    report.enterDirectory()
    return report
  }

  /// Whether the report of an ``entry(_:_:)`` may differ from the one that a process gives.
  package var isEstimate: Bool {
    self.omitsNames || !self.keptAccess.isEmpty
      || self.file.readcapHolders.contains { DeviceClaim.possiblePerson(of: $0) != nil }
  }

  /// Whether a share decides about the file, even one that the caller may not see.
  package var isShared: Bool { self.file.share != nil || self.audience.share != nil }

  /// Whether the report covers all directories above the file's names.
  package var coversDirectories: Bool { !self.audience.isPartial && !self.otherNames.contains(where: \.isPartial) }

  /// The share that decides about the file, if the caller may see it.
  package var sharedFolder: SharedFolder? {
    guard let share = self.file.share ?? self.audience.share, share != PathAccess.unknown.share else { return nil }
    return SharedFolder(
      path: self.sharePath ?? self.path, manager: share.manager.description,
      writers: share.members.filter(\.mayWrite).map(\.person.description),
      readers: share.members.filter { !$0.mayWrite }.map(\.person.description), isAutomatic: share.isAutomatic)
  }

  /// All callers with access, and the exceptions to groups. Leaves out people whose group says it all, and devices
  /// whose person does.
  package var holders: [AccessHolder] {
    var subjects: Set<Subject> = Set(self.keptAccess.keys.compactMap(\.self))
    for audience in [self.audience] + self.otherNames { subjects.formUnion(audience.subjects(for: self.file)) }
    let all: [Subject: AccessHolder] = subjects.reduce(into: [:]) { $0[$1] = self.holder($1) }
    let groups: [Subject] = subjects.filter { $0 == .group($0.path) }
    var holders: [AccessHolder] = [self.holder(nil)].filter(\.hasAccess)
    for (subject, holder) in all {
      if let person = self.person(ofDevice: subject), self.holder(person).reasons == holder.reasons { continue }
      let group: AccessHolder? = Audience.group(around: subject, among: groups).flatMap { all[$0] }
      let differs: Bool = group.map { $0.rights != holder.rights && !holder.isSystem } ?? false
      if differs || !holder.reasons.allSatisfy({ group?.reasons.contains($0) == true }) { holders.append(holder) }
    }
    return AccessHolder.Kind.allCases.flatMap { kind in holders.filter { $0.kind == kind }.sorted { $0.path < $1.path }
    }
  }

  /// The access of one person or group; nil for an invalid path.
  package func holder(at path: String, isGroup: Bool = false) -> AccessHolder? {
    (try? TreePath(parsing: path)).map { self.holder(isGroup ? .group($0) : .principal($0)) }
  }

  package var anonymous: AccessHolder { self.holder(nil) }

  /// The command that makes the mode count for all users; nil if the mode gives them nothing that they lack.
  package var grantForMode: String? {
    let (caller, access) = (Audience.caller(for: .group(.root)), self.audience.access(of: .group(.root)))
    // Users list the root directory by its mode, although the listing is filtered.
    let wanted: [Permission] = self.treePath.isRoot ? [.write] : [.read, .write]
    let isIdle: Bool = wanted.contains {
      access.byModes.permits($0, by: self.file, for: caller) && !access.permits($0, by: self.file, for: caller)
    }
    guard isIdle, !self.isInTrash else { return nil }
    // Only the grant counts for a file. For a directory, it also makes the mode count.
    let writes: Bool = self.info.type != .directory && access.byModes.permits(.write, by: self.file, for: caller)
    return "btrpc grant \(ShellWord.quoted(self.path)) / --group" + (writes ? " --permission rw" : "")
  }

  /// Sentences about the access that ``holders`` does not show.
  package var notes: [String] {
    var notes: [String] = []
    if !self.coversDirectories {
      notes.append("More users may have access: not all directories above could be examined for you.")
    }
    if self.omitsNames { notes.append("More users may have access through other names of this file (hard links).") }
    if let folder = self.sharedFolder, folder.isAutomatic {
      notes.append("\(folder.path) is an automatic share, so that the owners of the files in it get no access.")
    }
    if self.isInTrash { notes.append("This is in the trash, which can be closed to users who have access around it.") }
    if self.info.type == .directory {
      notes.append(
        self.isShared
          ? "Grants on single files inside, and shared folders inside, can give more users access."
          : "The files inside have their own permissions. Their owners and grantees need no access to this directory.")
    }
    if let owner = self.rootOwner { notes.append("\(owner) owns /, and can change all permissions.") }
    if let command = self.grantForMode {
      notes.append("The mode alone opens nothing to other users. To open this to all of them, run: \(command)")
    }
    return notes
  }

  /// The people who can read, in a few words.
  package var readersText: String {
    if self.anonymous.mayRead { return "everybody" }
    var readers: [AccessHolder] = self.holders.filter { $0.mayRead && !$0.isSystem }
    if let all = readers.first(where: { $0.kind == .group && $0.path == "/" }) { readers = [all] }
    var words: [String] = readers.prefix(4).map(\.who)
    if readers.count > words.count { words.append("\(readers.count - words.count) more") }
    if self.omitsNames || !self.coversDirectories { words.append("possibly others") }
    return words.isEmpty ? "no user" : words.joined(separator: ", ")
  }

  private var isInTrash: Bool { self.treePath.components.contains(where: \.isInTrash) }

  private func person(ofDevice subject: Subject?) -> Subject? {
    guard case .principal(let path) = subject, self.devices.contains(path.description) else { return nil }
    return DeviceClaim.possiblePerson(of: path).map { .principal($0) }
  }

  private var sharePath: String? { self.file.share != nil ? self.path : self.directory(at: self.audience.shareDepth) }

  private func directory(at depth: Int) -> String? {
    self.rootOwner == nil ? nil : self.treePath.prefix(depth: depth)?.description
  }

  /// - Parameter subject: nil for anonymous callers.
  private func holder(_ subject: Subject?) -> AccessHolder {
    var holder: AccessHolder = self.holder(subject, in: self.audience)
    if !self.keptAccess.isEmpty { self.applyKeptAccess(of: self.person(ofDevice: subject) ?? subject, to: &holder) }
    for audience in self.otherNames {
      let other: AccessHolder = self.holder(subject, in: audience)
      guard other.mayRead && !holder.mayRead || other.mayWrite && !holder.mayWrite else { continue }
      (holder.mayRead, holder.mayWrite) = (holder.mayRead || other.mayRead, holder.mayWrite || other.mayWrite)
      if !holder.has(.otherName) { holder.reasons.append(.init(cause: .otherName)) }
    }
    return holder
  }

  private func applyKeptAccess(of subject: Subject?, to holder: inout AccessHolder) {
    guard !holder.isSystem else { return holder.mayWrite = false }
    let group: Subject? = subject.flatMap { Audience.group(around: $0, among: self.keptAccess.keys.compactMap(\.self)) }
    let permission: Permission = self.keptAccess[subject] ?? group.flatMap { self.keptAccess[$0] } ?? []
    holder.mayRead = permission.contains(.read) || holder.has(.key)
    holder.mayWrite = permission.contains(.write)
    holder.mayEnter = holder.mayEnter && permission.contains(.execute)
    if permission.isEmpty { holder.reasons.removeAll { $0.cause != .key } }
  }

  private func holder(_ subject: Subject?, in audience: Audience) -> AccessHolder {
    let kind: AccessHolder.Kind =
      switch subject {
      case nil: .anonymous
      case .group: .group
      case .principal(let path): path.isRoot ? .root : self.processes.contains(path.description) ? .process : .person
      }
    var holder: AccessHolder = AccessHolder(kind: kind, path: subject?.path.description ?? "")
    // A device acts as its person, and has its own keys in addition.
    let actor: Subject? = self.person(ofDevice: subject) ?? subject
    let caller: CallerIdentity =
      actor.map { holder.isSystem ? .process($0.path) : Audience.caller(for: $0) } ?? .anonymous
    let keys: [TreePath] = [caller.path, actor == subject ? nil : subject?.path].compactMap(\.self)
    let access: PathAccess = audience.access(of: actor)
    if kind != .root {
      holder.mayRead = access.permits(.read, by: self.file, for: caller)
      holder.mayWrite = access.permitsWriting(self.file, for: caller)
      holder.mayEnter = self.file.type == .directory && access.entering(self.file, for: caller).isOpen
      holder.reasons = self.reasons(of: holder, caller, access)
    }
    if !self.info.isCutOff, let depth = keys.compactMap({ audience.keyHolders[$0] }).min() {
      holder.reasons.append(.init(cause: .key, path: self.directory(at: depth)))
    }
    var file: DescribedAttributes = self.file
    file.readcapHolders = keys.contains(where: file.readcapHolders.contains) ? keys : []
    if access.holdsKey(of: file, caller) {
      holder.reasons.append(.init(cause: .key, path: self.path))
    }
    if holder.has(.key) { holder.mayRead = true }
    return holder
  }

  private func reasons(of holder: AccessHolder, _ caller: CallerIdentity, _ access: PathAccess) -> [AccessHolder.Reason]
  {
    if let share = access.share(of: self.file) {
      let role: Share.Role? = share.role(of: caller)
      let isGranted: Bool = role == nil ? holder.hasAccess : role == .reader && holder.mayWrite
      return (role == nil ? [] : [.init(cause: .share, path: self.sharePath)])
        + (isGranted ? [.init(cause: .list)] : [])
    }
    // An owner without permissions can set the mode.
    if access.hasOwnerRights(for: self.file, caller) { return [.init(cause: .ownership)] }
    guard holder.hasAccess else { return [] }
    let isListed: Bool = self.file.rules.entries.contains { entry in
      guard let path = caller.path, !entry.permission.isEmpty else { return false }
      if case .group(let group) = entry.subject { return group.isAncestor(of: path) }
      return entry.subject == .principal(path)
    }
    return [.init(cause: isListed ? .list : .mode)]
  }
}

/// A file's description in the form that `PathAccess` takes.
struct DescribedAttributes: AccessAttributes, Sendable {
  let type: Inodes.FileType
  let rules: AccessRules
  let share: Share?
  var readcapHolders: [TreePath]

  /// Nil if the process described the file with invalid values.
  init?(_ info: FileInfo) {
    guard let rules = AccessRules(info) else { return nil }
    self.type = info.type == .directory ? .directory : info.type == .credential ? .credential : .file
    self.rules = rules
    do {
      self.share = try info.share.map { try Share($0.message) }
      self.readcapHolders = try info.readcaps.map { try TreePath(parsing: $0) }
    } catch {
      return nil
    }
  }
}

extension PathAccess {
  /// Whether the caller may write a file, or add files to a directory.
  func permitsWriting(_ file: DescribedAttributes, for caller: CallerIdentity) -> Bool {
    guard file.type == .directory else { return self.permits(.write, by: file, for: caller) }
    let inside: PathAccess = self.entering(file, for: caller)
    return inside.isOpen && inside.permits([.write, .execute], by: file, for: caller)
  }
}
