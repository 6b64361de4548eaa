// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import Inodes
internal import Sectors
internal import SwiftProtobuf

/// The extended attributes of a file or directory, which are sealed in its record.
package struct ExtendedAttributes: Hashable, Sendable {
  /// A change to one attribute.
  package enum Change: Hashable, Sendable {
    case set([UInt8])
    /// Fails if the attribute exists.
    case create([UInt8])
    /// Fails if the attribute does not exist.
    case replace([UInt8])
    /// Fails if the attribute does not exist.
    case remove
  }

  private(set) package var valuesByFullName: [String: [UInt8]] = [:]
  /// Stored as the attribute ``unixName``, which callers cannot access by name.
  var unix: UnixAttributes?
  /// Stored as the attribute ``trashName``, which callers cannot access by name.
  var trash: TrashRule?
  /// For the names in the trash. Stored as the attribute ``keptName``, which callers cannot access by name.
  var keptNotes: [KeptNote] = []
  /// For an item in the trash: the least time for which it is kept. Stored as the attribute ``holdName``.
  var hold: TrashRule?
  /// A file's former versions. They get only the room that the attributes leave.
  var versions: VersionList?
  /// A directory's request keys of earlier epochs, the newest first. They also get only the remaining room.
  var requestKeys: [RequestKey] = []
  /// For the root directory: the key of ``WebLinkStore``; empty before the first link.
  var webLinkKey: [UInt8] = []

  package init() {}

  /// The longest name, in bytes. Same as in Linux.
  private static let nameByteCountMax = 255
  /// The prefix for attributes that programs may use freely. Kernels give other prefixes a special meaning.
  private static let namespace = "user."
  private static let unixName = "blocktree.unix"
  private static let trashName = "blocktree.trash"
  private static let keptName: String = "blocktree.kept"
  private static let holdName: String = "blocktree.hold"
  /// Size that sealing adds.
  private static let sealOverheadByteCount = 28
  /// Size of the tag and the length before the list of versions.
  private static let fieldOverheadByteCount: Int = 3

  static func check(_ name: String) throws(FilesystemError) {
    guard name.hasPrefix(Self.namespace), name.utf8.count > Self.namespace.utf8.count,
      name.utf8.count <= Self.nameByteCountMax, !name.utf8.contains(0)
    else { throw .invalid(field: "name") }
  }

  /// - Throws: `alreadyExists`; `noSuchAttribute`; `tooLarge` for a value that is too large by itself.
  mutating func apply(_ change: Change, to name: String) throws(FilesystemError) {
    let present = self.valuesByFullName[name]
    switch change {
    case .create where present != nil: throw .alreadyExists
    case .replace where present == nil, .remove where present == nil: throw .noSuchAttribute
    case .set(let value), .create(let value), .replace(let value):
      let limit = RecordLimits.extendedAttributesByteCountMax
      guard value.count <= limit else { throw .tooLarge("value", limit: limit, found: value.count) }
      self.valuesByFullName[name] = value
    case .remove: self.valuesByFullName[name] = nil
    }
  }

  // MARK: Encoding

  var messages: [Blocktree_V1_ExtendedAttribute] {
    self.valuesByFullName.sorted { $0.key < $1.key }.map { name, value in
      .with {
        $0.name = name
        $0.value = Data(value)
      }
    }
  }

  /// Decrypts the attributes in a record.
  init(opening sealed: [UInt8], with cipher: SectorCipher) throws(IntegrityError) {
    if sealed.isEmpty { return }
    let bytes = try cipher.open(sealed, as: .extendedAttributes)
    guard let message = try? Blocktree_V1_ExtendedAttributes(serializedBytes: bytes) else { throw .malformed }
    if message.hasVersions { self.versions = VersionList(bytes: Array(message.versions)) }
    self.requestKeys = message.requestKeys.compactMap { RequestKey(bytes: Array($0)) }
    self.webLinkKey = Array(message.webLinkKey)
    for attribute in message.attributes {
      if attribute.name == Self.unixName {
        guard let message = try? Blocktree_V1_UnixAttributes(serializedBytes: attribute.value) else { throw .malformed }
        do { self.unix = try UnixAttributes(message) } catch { throw .malformed }
      } else if attribute.name == Self.trashName {
        guard let message = try? Blocktree_V1_TrashRule(serializedBytes: attribute.value) else { throw .malformed }
        do { self.trash = try TrashRule(message) } catch { throw .malformed }
      } else if attribute.name == Self.holdName {
        guard let message = try? Blocktree_V1_TrashRule(serializedBytes: attribute.value) else { throw .malformed }
        do { self.hold = try TrashRule(message) } catch { throw .malformed }
      } else if attribute.name == Self.keptName {
        guard let message = try? Blocktree_V1_KeptNotes(serializedBytes: attribute.value),
          let notes = try? message.notes.suffix(KeptNote.countMax).map({ try KeptNote($0) })
        else { throw .malformed }
        self.keptNotes = notes
      } else {
        self.valuesByFullName[attribute.name] = Array(attribute.value)
      }
    }
  }

  /// Encrypts the attributes for a record.
  ///
  /// - Throws: `limitReached` when they are too large together.
  func sealed(with cipher: SectorCipher) throws(FilesystemError) -> [UInt8] {
    if self == Self() { return [] }
    var message = Blocktree_V1_ExtendedAttributes()
    // Keep the attributes sorted: these names come before "user.".
    if let hold { message.attributes.append(try Self.makeAttributeMessage(Self.holdName, hold.message)) }
    if !self.keptNotes.isEmpty {
      let notes: Blocktree_V1_KeptNotes = .with { $0.notes = self.keptNotes.map(\.message) }
      message.attributes.append(try Self.makeAttributeMessage(Self.keptName, notes))
    }
    if let trash = self.trash {
      message.attributes.append(try Self.makeAttributeMessage(Self.trashName, trash.message))
    }
    if let unix = self.unix { message.attributes.append(try Self.makeAttributeMessage(Self.unixName, unix.message)) }
    message.attributes += self.messages
    message.webLinkKey = Data(self.webLinkKey)
    var bytes = try Self.serialize(message)
    let room = RecordLimits.extendedAttributesByteCountMax - Self.sealOverheadByteCount - bytes.count
    guard room >= 0 else { throw .limitReached("extended attributes") }
    if let versions, room >= Self.fieldOverheadByteCount {
      message.versions = Data(versions.bytes(countMax: room - Self.fieldOverheadByteCount))
      bytes = try Self.serialize(message)
    } else if !self.requestKeys.isEmpty {
      let count = min(RequestKey.earlierCountMax, room / (RequestKey.byteCount + Self.fieldOverheadByteCount))
      message.requestKeys = self.requestKeys.prefix(count).map { Data($0.bytes) }
      bytes = try Self.serialize(message)
    }
    do { return try cipher.seal(bytes, as: .extendedAttributes) } catch { throw .sector(.internalFault("seal")) }
  }

  private static func serialize(_ message: some SwiftProtobuf.Message) throws(FilesystemError) -> [UInt8] {
    do { return try message.serializedBytes() } catch { throw .sector(.internalFault("attributes")) }
  }

  private static func makeAttributeMessage(
    _ name: String, _ message: some SwiftProtobuf.Message
  ) throws(FilesystemError) -> Blocktree_V1_ExtendedAttribute {
    let value = Data(try Self.serialize(message))
    return .with {
      $0.name = name
      $0.value = value
    }
  }
}
