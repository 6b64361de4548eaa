// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import SwiftProtobuf
internal import Trust

/// The rights for an item at the time when it went to the trash. Its inode stores this in the sealed attributes.
struct KeptNote: Hashable, Sendable {
  /// The most notes in an inode, which can have several names in the trash.
  static let countMax: Int = 16
  /// Attributes of this size may have had no room for a note.
  private static let crowdedByteCount: Int = RecordLimits.extendedAttributesByteCountMax - 512
  /// Limits the work for a deep path with long access lists.
  private static let checksMax: Int = 50_000

  /// The number in the item's name.
  var number: UInt32
  /// Whether a principal or group could restore the item (`write`), `read` it, and pass the directories (`execute`).
  private var rights: [AccessEntry.Subject: Permission] = [:]
  private(set) var wasShared: Bool = false
  var hadOtherNames: Bool = false
  /// Whether the item is a version that its own author has replaced.
  var mayBeThinned: Bool = false

  /// - Parameter way: the directories from the root to the item's parent.
  init(_ number: UInt32, for item: AttributesPart, below way: [AttributesPart], by remover: CallerIdentity) {
    self.number = number
    guard let directory = way.last else { return }
    let way: ArraySlice<AttributesPart> = way[(way.lastIndex { $0.share != nil } ?? 0)...]
    let share: Share? = way.first?.share
    self.wasShared = share != nil || item.share != nil
    var subjects: Set<AccessEntry.Subject> = []
    if let share {
      subjects = Set(([share.manager] + share.members.map(\.person)).map { .principal($0) })
    } else {
      subjects = Set((way + [item]).flatMap { Audience.subjects(of: $0) }).union([.group(.root)])
    }
    if subjects.count * way.count > Self.checksMax {
      subjects = Set([item.rules.owner, remover.path].compactMap(\.self).map { .principal($0) })
    }
    for subject in subjects {
      let caller: CallerIdentity = Audience.caller(for: subject)
      let access: PathAccess = way.reduce(.start) { $0.entering($1, for: caller) }
      var rights: Permission = []
      // The owner of a read-only directory could have changed its mode.
      if access.permitsRemoving(item, from: directory, for: caller) || access.hasOwnerRights(for: directory, caller) {
        rights = access.isOpen ? [.write, .execute] : .write
        if access.opens(item, to: caller) { rights.insert(.read) }
      }
      self.rights[subject] = rights
    }
    if share != nil { self.rights = self.rights.filter { !$0.value.isEmpty } }
  }

  /// The note for one name of an inode; nil if the item was stored without one.
  ///
  /// - Parameter values: the inode's extended attributes; nil if they cannot be decrypted.
  init?(of name: TrashName, _ item: AttributesPart, _ values: ExtendedAttributes?) {
    if let note = values?.keptNotes.last(where: { $0.number == name.uniqueNumber }) {
      self = note
      return
    }
    if let values, values.keptNotes.count < Self.countMax, item.extendedAttributes.count < Self.crowdedByteCount {
      return nil
    }
    // The note may be lost. The item's own rules protect it outside shares, and only its owner gets it in a share.
    self.number = name.uniqueNumber
    self.rights = [.group(.root): .write, .principal(item.rules.owner): [.read, .write]]
  }

  init?(of name: TrashName, _ record: InodeRecord, key: FileKey?) {
    let sealed: [UInt8] = record.attributes.part.extendedAttributes
    if sealed.isEmpty { return nil }
    let cipher: SectorCipher? = key.map { SectorCipher(key: $0, contentID: record.content.part.stableContentID) }
    self.init(of: name, record.attributes.part, cipher.flatMap { try? ExtendedAttributes(opening: sealed, with: $0) })
  }

  /// Reads the note of an entry; nil if the entry is not in the trash, or has no note.
  init?(of entry: DirectoryEntry, in core: Filesystem) async throws(FilesystemError) {
    guard let name = TrashName(entry.name) else { return nil }
    let state: InodeState = try await core.state(of: entry)
    guard let record = try await core.newestVersion(state)?.record else { return nil }
    self.init(of: name, record, key: state.key)
  }

  /// Whether an entry is an item in the trash that a later share does not open.
  static func protects(_ entry: DirectoryEntry, in core: Filesystem) async throws(FilesystemError) -> Bool {
    try await KeptNote(of: entry, in: core) != nil
  }

  /// Whether the item is open to a caller, whose present access in the item's directory is `access`.
  func isOpen(_ item: AttributesPart, in directory: AttributesPart, _ access: PathAccess, to caller: CallerIdentity)
    -> Bool
  {
    // A share ignores the rules that have kept the item's content private.
    let needed: Permission = access.share != nil && !self.wasShared ? [.read, .write] : .write
    return needed.isSubset(of: self.rights(of: caller)) && access.permitsRemoving(item, from: directory, for: caller)
  }

  /// The caller's former access in the item's directory; nil if the item was shared.
  func unsharedAccess(of caller: CallerIdentity) -> PathAccess? {
    if self.wasShared { return nil }
    return self.rights(of: caller).contains(.execute) ? .open : .belowClosedDirectory
  }

  /// A shorter note, which closes the item to all other people.
  func limited(to people: [TreePath]) -> KeptNote {
    var note: KeptNote = self
    note.rights = [:]
    for person in people { note.rights[.principal(person)] = self.rights(of: .principal(person)) }
    return note
  }

  func users(withMoreRightsThan caller: CallerIdentity) -> [TreePath] {
    let own: Permission = self.rights(of: caller)
    return self.rights.filter { $0.key == .principal($0.key.path) && !$0.value.isSubset(of: own) }.map(\.key.path)
      .sorted()
  }

  mutating func addRights(of user: TreePath, to substitute: TreePath) {
    self.rights[.principal(substitute)] = self.rights(of: .principal(substitute)).union(
      self.rights(of: .principal(user)))
  }

  private func rights(of caller: CallerIdentity) -> Permission {
    guard let path = caller.path else { return [] }
    if let own = self.rights[.principal(path)] { return own }
    return Audience.group(around: .principal(path), among: self.rights.keys).flatMap { self.rights[$0] } ?? []
  }

  init(_ message: Blocktree_V1_KeptNote) throws(RecordError) {
    self.number = message.number
    (self.wasShared, self.hadOtherNames) = (message.wasShared, message.hadOtherNames)
    self.mayBeThinned = message.mayBeThinned
    for person in message.people {
      let entry: AccessEntry = try AccessEntry(person)
      self.rights[entry.subject] = entry.permission
    }
  }

  var message: Blocktree_V1_KeptNote {
    .with { message in
      (message.number, message.wasShared, message.hadOtherNames) = (self.number, self.wasShared, self.hadOtherNames)
      message.mayBeThinned = self.mayBeThinned
      message.people = self.rights.sorted { $0.key.path < $1.key.path }.map { AccessEntry($0.key, $0.value).message }
    }
  }
}

extension PathAccess {
  /// Whether the caller may read a file here, or can permit that as its owner.
  func opens(_ file: AttributesPart, to caller: CallerIdentity) -> Bool {
    self.permits(.read, by: file, for: caller) || self.hasOwnerRights(for: file, caller)
      || self.holdsKey(of: file, caller)
  }

  func permitsRemoving(_ file: AttributesPart, from directory: AttributesPart, for caller: CallerIdentity)
    -> Bool
  {
    self.permits([.write, .execute], by: directory, for: caller)
      && (!self.isSticky(directory, for: caller) || file.ownerInStickyDirectory == caller.path)
  }
}
