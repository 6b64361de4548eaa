// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import Foundation
internal import SwiftProtobuf
package import Trust

// Conversions between records and their schema. Bytes are parsed once, into types that cannot be invalid. A missing,
// unknown or oversized field is an error, never a default. `RecordScanner` repeats the checks of ordinary records.

extension FileID {
  package init(_ message: Blocktree_V1_FileId) throws(RecordError) {
    guard message.generation > 0, message.inode > 0 else { throw .malformed("file_id") }
    self.init(generation: Generation(message.generation), inode: InodeNumber(message.inode))
  }

  package var message: Blocktree_V1_FileId {
    .with {
      $0.generation = self.generation.rawValue
      $0.inode = self.inode.rawValue
    }
  }
}

extension FileType {
  package init(_ message: Blocktree_V1_FileType) throws(RecordError) {
    guard let raw = UInt8(exactly: message.rawValue), let type = FileType(rawValue: raw) else {
      throw .malformed("type")
    }
    self = type
  }

  package var message: Blocktree_V1_FileType { Blocktree_V1_FileType(rawValue: Int(self.rawValue)) ?? .unspecified }
}

extension OperationID {
  package init(_ message: Blocktree_V1_OperationId) throws(RecordError) {
    guard message.session.count == 16, message.sequence > 0, message.sequence <= Int64.max else {
      throw .malformed("operation")
    }
    self.init(session: Array(message.session), sequence: message.sequence)
  }

  package var message: Blocktree_V1_OperationId {
    .with {
      $0.session = Data(self.session)
      $0.sequence = self.sequence
    }
  }
}

extension BatchSignature {
  package init(_ message: Blocktree_V1_BatchSignature) throws(RecordError) {
    guard let signature = try? BatchSignature(bytes: message.encoded) else { throw .malformed("signature") }
    self = signature
  }

  package var message: Blocktree_V1_BatchSignature { .with { $0.encoded = Data(self.bytes) } }
}

extension Digest32 {
  package init(_ data: Data, field: String) throws(RecordError) {
    guard let digest = Digest32(bytes: data) else { throw .malformed(field) }
    self = digest
  }
}

extension Data {
  /// Faster than `Array(self)`, which sets up an iterator even for empty data.
  fileprivate var copiedBytes: [UInt8] { self.isEmpty ? [] : self.withUnsafeBytes { [UInt8]($0) } }
}

extension TreePath {
  init(field: String, _ text: String) throws(RecordError) {
    do { try self.init(parsing: text) } catch { throw .malformed(field) }
  }

  /// An absent path is an empty string.
  static func optional(field: String, _ text: String) throws(RecordError) -> TreePath? {
    text.isEmpty ? nil : try TreePath(field: field, text)
  }
}

extension SwiftProtobuf.Message {
  init(body: [UInt8], field: String) throws(RecordError) {
    do { try self.init(serializedBytes: body) } catch { throw .malformed(field) }
  }

  func encodedBody(field: String) throws(RecordError) -> [UInt8] {
    do {
      let bytes: [UInt8] = try self.serializedBytes()
      guard bytes.count <= RecordLimits.partByteCountMax else { throw RecordError.tooLarge(field) }
      return bytes
    } catch let error as RecordError {
      throw error
    } catch {
      throw .malformed(field)
    }
  }
}

extension ContentPart: RecordPart {
  package static var purpose: SigningPurpose { .contentPart }

  package init(body: [UInt8]) throws(RecordError) {
    let message = try Blocktree_V1_ContentPart(body: body, field: "content")
    guard message.size <= TreeShape.fileByteCountMax else { throw .tooLarge("size") }
    guard RecordLimits.sectorSizes.contains(Int(message.sectorSize)) else { throw .malformed("sector_size") }
    guard message.contentID.count == 16 else { throw .malformed("content_id") }
    guard message.version > 0 else { throw .malformed("version") }
    guard message.keyEpoch > 0 else { throw .malformed("key_epoch") }
    guard message.inlineContent.count <= RecordLimits.inlineContentByteCountMax else {
      throw .tooLarge("inline_content")
    }
    guard message.earlierKeys.count <= RecordLimits.earlierKeysMax else { throw .tooLarge("earlier_keys") }
    try self.init(
      fileID: FileID(message.fileID), version: Version(message.version), size: message.size,
      sectorSize: Int(message.sectorSize), contentID: message.contentID.copiedBytes, keyEpoch: message.keyEpoch,
      modified: message.modifiedNs)
    if message.hasModified { self.modified = try message.modified.time() }
    self.inlineContent = message.inlineContent.copiedBytes
    let sectorCount = self.sectorCount
    self.treeLevels = Int(message.treeLevels)
    guard self.treeLevels == TreeShape.levels(sectorCount: sectorCount) else { throw .contradiction("tree_levels") }
    let leaves = message.leaves.copiedBytes
    if self.treeLevels == 0 {
      guard leaves.count == Int(sectorCount) * Leaf.byteCount, message.integrityRoot.isEmpty else {
        throw .contradiction("leaves")
      }
      for index in 0..<Int(sectorCount) {
        do {
          self.recordLeaves.append(try Leaf(encoded: leaves[index * Leaf.byteCount..<(index + 1) * Leaf.byteCount]))
        } catch { throw .malformed("leaves") }
      }
    } else {
      guard leaves.isEmpty else { throw .contradiction("leaves") }
      self.integrityRoot = try Digest32(message.integrityRoot, field: "integrity_root")
    }
    self.actingFor = try TreePath.optional(field: "acting_for", message.actingFor)
    self.unusedFencingToken = message.fencingToken
    if message.keysOnlyRotations <= RecordLimits.earlierKeysMax {
      self.keysOnlyRotations = Int(message.keysOnlyRotations)
    }
    self.earlierKeys = message.earlierKeys.map { SealedEpochKey(epoch: $0.epoch, sealedKey: Array($0.sealedKey)) }
    self.directoryFormat = message.directoryFormat
    self.directoryCount = message.hasDirectoryCount ? message.directoryCount : nil
    // A stored record can have any number here, so a wrong one must not make the record unreadable.
    self.knownHoleSectorCount = min(message.holeCount, sectorCount)
    if message.plainVersion > 0 { self.plainVersion = min(Version(message.plainVersion), self.version) }
    if self.plainVersion != self.version { self.plainToken = ContentToken(bytes: message.plainToken) }
  }

  package func encoded() throws(RecordError) -> [UInt8] {
    var message = Blocktree_V1_ContentPart()
    message.fileID = self.fileID.message
    message.version = self.version.rawValue
    message.size = self.size
    message.sectorSize = UInt32(self.sectorSize)
    message.contentID = Data(self.stableContentID)
    message.keyEpoch = self.keyEpoch
    if self.treeLevels == 0 {
      var leaves = [UInt8](repeating: 0, count: self.recordLeaves.count * Leaf.byteCount)
      for (index, leaf) in self.recordLeaves.enumerated() { leaf.encode(into: &leaves, at: index * Leaf.byteCount) }
      message.leaves = Data(leaves)
    } else {
      message.integrityRoot = Data(self.integrityRoot.bytes)
    }
    message.treeLevels = UInt32(self.treeLevels)
    message.inlineContent = Data(self.inlineContent)
    message.modifiedNs = self.modified.nanoseconds
    if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: self.modified.sinceEpoch) { message.modified = time }
    message.actingFor = self.actingFor?.description ?? ""
    message.fencingToken = self.unusedFencingToken
    message.keysOnlyRotations = UInt32(clamping: self.keysOnlyRotations)
    message.earlierKeys = self.earlierKeys.map { key in
      .with {
        $0.epoch = key.epoch
        $0.sealedKey = Data(key.sealedKey)
      }
    }
    message.directoryFormat = self.directoryFormat
    if let count = self.directoryCount { message.directoryCount = count }
    message.holeCount = self.knownHoleSectorCount
    if self.plainVersion != self.version { message.plainVersion = self.plainVersion.rawValue }
    if let token = self.plainToken, self.plainVersion != self.version { message.plainToken = Data(token.bytes) }
    return try message.encodedBody(field: "content")
  }
}

extension AccessEntry {
  package init(_ message: Blocktree_V1_AccessEntry) throws(RecordError) {
    guard message.permission <= 7 else { throw .malformed("permission") }
    let path = try TreePath(field: "access.path", message.path)
    let permission = Permission(rawValue: UInt8(message.permission))
    self.init(message.isGroup ? .group(path) : .principal(path), permission)
  }

  package var message: Blocktree_V1_AccessEntry {
    .with {
      switch self.subject {
      case .principal(let path): $0.path = path.description
      case .group(let path):
        $0.path = path.description
        $0.isGroup = true
      }
      $0.permission = UInt32(self.permission.rawValue)
    }
  }
}

extension Readcap {
  package init(_ message: Blocktree_V1_Readcap) throws(RecordError) {
    guard message.epoch > 0, message.sealedKey.count <= RecordLimits.readcapSealedKeyByteCountMax,
      message.agreementKey.count <= RecordLimits.readcapPublicKeyByteCountMax
    else { throw .malformed("readcap") }
    try self.init(
      principal: TreePath(field: "readcap.principal", message.principal),
      keyID: Digest32(message.keyID, field: "readcap.key_id"), epoch: message.epoch,
      sealedKey: Array(message.sealedKey), agreementKey: Array(message.agreementKey))
  }

  package var message: Blocktree_V1_Readcap {
    .with {
      $0.principal = self.principal.description
      $0.keyID = Data(self.recipientKeyID.bytes)
      $0.epoch = self.epoch
      $0.sealedKey = Data(self.sealedKey)
      $0.agreementKey = Data(self.recipientPublicKey)
    }
  }
}

extension AttributesPart: RecordPart {
  package static var purpose: SigningPurpose { .attributesPart }

  package init(body: [UInt8]) throws(RecordError) {
    let message = try Blocktree_V1_AttributesPart(body: body, field: "attributes")
    guard message.version > 0 else { throw .malformed("version") }
    guard let bits = UInt16(exactly: message.mode), let mode = Mode(rawValue: bits) else { throw .malformed("mode") }
    guard message.access.count <= RecordLimits.accessEntriesMax else { throw .tooLarge("access") }
    guard message.readcaps.count <= RecordLimits.readcapsMax else { throw .tooLarge("readcaps") }
    guard message.extendedAttributes.count <= RecordLimits.extendedAttributesByteCountMax else {
      throw .tooLarge("extended_attributes")
    }
    var entries: [AccessEntry] = []
    for entry in message.access { entries.append(try AccessEntry(entry)) }
    try self.init(
      fileID: FileID(message.fileID), version: Version(message.version), type: FileType(message.type),
      rules: AccessRules(
        owner: TreePath(field: "owner", message.owner), group: TreePath(field: "group", message.group), mode: mode,
        entries: entries),
      changed: message.changedNs, created: message.createdNs)
    for readcap in message.readcaps { self.readcaps.append(try Readcap(readcap)) }
    if message.hasAccessed {
      self.explicitAccessTime = try message.accessed.time()
    } else if message.accessedNs != 0 {
      self.explicitAccessTime = FileTime(nanoseconds: message.accessedNs)
    }
    self.explicitModificationTime =
      message.hasModified ? try message.modified.time() : FileTime(nanoseconds: message.modifiedNs)
    self.explicitTimeContentVersion = Version(message.modifiedAtVersion)
    self.actingFor = try TreePath.optional(field: "acting_for", message.actingFor)
    self.servedByGeneration = message.servedByGeneration == 0 ? nil : Generation(message.servedByGeneration)
    self.isCutOff = message.cutOff
    guard !message.isHeld || self.type == .file else { throw .malformed("is_held") }
    self.isHeld = message.isHeld
    if !message.soleAuthority.isEmpty {
      self.soleAuthority = try Digest32(message.soleAuthority, field: "sole_authority")
    }
    if message.hasShare {
      guard self.type == .directory else { throw .malformed("share") }
      self.share = try Share(message.share)
    }
    self.extendedAttributes = message.extendedAttributes.copiedBytes
  }

  package func encoded() throws(RecordError) -> [UInt8] {
    var message = Blocktree_V1_AttributesPart()
    message.fileID = self.fileID.message
    message.version = self.version.rawValue
    message.type = self.type.message
    message.mode = UInt32(self.rules.mode.rawValue)
    message.owner = self.rules.owner.description
    message.group = self.rules.group.description
    message.access = self.rules.entries.map(\.message)
    message.readcaps = self.readcaps.map(\.message)
    message.changedNs = self.changed
    if let accessed = self.explicitAccessTime {
      message.accessedNs = accessed.nanoseconds
      if FileTime(nanoseconds: message.accessedNs) != accessed || accessed == 0 {
        message.accessed = .init(nanoseconds: accessed.sinceEpoch)
      }
    }
    message.modifiedNs = self.explicitModificationTime.nanoseconds
    if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: self.explicitModificationTime.sinceEpoch) {
      message.modified = time
    }
    message.modifiedAtVersion = self.explicitTimeContentVersion.rawValue
    message.createdNs = self.created
    message.actingFor = self.actingFor?.description ?? ""
    message.servedByGeneration = self.servedByGeneration?.rawValue ?? 0
    message.cutOff = self.isCutOff
    message.isHeld = self.isHeld
    if let soleAuthority { message.soleAuthority = soleAuthority.data }
    if let share { message.share = share.message }
    message.extendedAttributes = Data(self.extendedAttributes)
    return try message.encodedBody(field: "attributes")
  }
}

extension EntryCopy {
  init(_ message: Blocktree_V1_EntryCopy) throws(RecordError) {
    guard message.readers.count <= Self.readersMax + 1 else { throw .tooLarge("entry_copy") }
    self.init(
      keyEpoch: message.keyEpoch, sealedName: Array(message.sealedName), sealedKey: Array(message.sealedKey),
      readers: message.readers.map { Array($0) }, openDepth: Int(message.openDepth))
  }

  var message: Blocktree_V1_EntryCopy {
    .with {
      $0.keyEpoch = self.keyEpoch
      $0.sealedName = Data(self.sealedName)
      $0.sealedKey = Data(self.sealedKey)
      $0.readers = self.readers.map { Data($0) }
      $0.openDepth = UInt32(clamping: self.openDepth)
    }
  }
}

extension LinksPart: RecordPart {
  package static var purpose: SigningPurpose { .linksPart }

  package init(body: [UInt8]) throws(RecordError) {
    let message = try Blocktree_V1_LinksPart(body: body, field: "links")
    guard message.version > 0 else { throw .malformed("version") }
    guard message.parents.count <= RecordLimits.nameCountMax else { throw .tooLarge("parents") }
    var parents: [FileID] = []
    for parent in message.parents { parents.append(try FileID(parent)) }
    try self.init(
      fileID: FileID(message.fileID), version: Version(message.version), count: message.count, parents: parents)
    (self.lastShared, self.lineage) = (message.lastSharedNs, message.lineage)
    self.isFrozen = message.frozen
    if message.hasEntryCopy { self.entryCopy = try EntryCopy(message.entryCopy) }
    if message.hasPending {
      self.pending = try PendingMark(
        directory: FileID(message.pending.directory),
        operation: message.pending.hasOperation ? OperationID(message.pending.operation) : nil,
        since: message.pending.sinceNs, isCondemned: message.pending.condemned,
        isRemovedWhileOpen: message.pending.unlinked,
        isUploading: message.pending.uploading)
      self.pending?.isResumable = message.pending.resumable
      self.pending?.isWaiting = message.pending.waiting
      self.pending?.directoryTerm = message.pending.directoryTerm
    }
    self.actingFor = try TreePath.optional(field: "acting_for", message.actingFor)
  }

  package func encoded() throws(RecordError) -> [UInt8] {
    var message = Blocktree_V1_LinksPart()
    message.fileID = self.fileID.message
    message.version = self.version.rawValue
    message.count = self.count
    message.frozen = self.isFrozen
    if let entryCopy { message.entryCopy = entryCopy.message }
    message.parents = self.parents.map(\.message)
    (message.lastSharedNs, message.lineage) = (self.lastShared, self.lineage)
    if let pending = self.pending {
      message.pending = .with {
        $0.directory = pending.directory.message
        if let operation = pending.operation { $0.operation = operation.message }
        $0.sinceNs = pending.since
        $0.condemned = pending.isCondemned
        $0.unlinked = pending.isRemovedWhileOpen
        $0.uploading = pending.isUploading
        $0.resumable = pending.isResumable
        $0.waiting = pending.isWaiting
        $0.directoryTerm = pending.directoryTerm
      }
    }
    message.actingFor = self.actingFor?.description ?? ""
    return try message.encodedBody(field: "links")
  }
}

extension Signed {
  package convenience init(_ message: Blocktree_V1_SignedPart) throws(RecordError) {
    try self.init(
      body: message.body.copiedBytes, signature: BatchSignature(message.signature),
      signer: Digest32(message.signer, field: "signer"))
  }

  package var message: Blocktree_V1_SignedPart {
    .with {
      $0.body = Data(self.body)
      $0.signature = self.signature.message
      $0.signer = self.signerChainDigest.data
    }
  }
}

extension Acceptance {
  package convenience init(_ message: Blocktree_V1_Acceptance) throws(RecordError) {
    try self.init(
      signature: BatchSignature(message.signature), signer: Digest32(message.signer, field: "acceptance.signer"),
      accepted: message.acceptedNs)
  }

  package var message: Blocktree_V1_Acceptance {
    .with {
      $0.signature = self.signature.message
      $0.signer = self.signerChainDigest.data
      $0.acceptedNs = self.accepted
    }
  }
}

extension InodeRecord {
  /// Parses a record and checks that its parts belong together. Does not verify signatures.
  package init(_ message: Blocktree_V1_InodeRecord) throws(RecordError) {
    guard message.credential.count <= RecordLimits.credentialByteCountMax else { throw .tooLarge("credential") }
    try self.init(
      fileID: FileID(message.fileID), version: Version(message.version), content: Signed(message.content),
      attributes: Signed(message.attributes), links: Signed(message.links), credential: Array(message.credential),
      acceptance: message.hasAcceptance ? Acceptance(message.acceptance) : nil)
    try self.requireConsistent()
  }

  private func requireConsistent() throws(RecordError) {
    // Stores accept no higher versions, and the record of another cluster must have a next version, too.
    guard self.version.rawValue <= UInt64(Int64.max) else { throw .malformed("version") }
    guard self.content.part.fileID == self.fileID, self.attributes.part.fileID == self.fileID,
      self.links.part.fileID == self.fileID
    else { throw .contradiction("file_id") }
    let newest = max(self.content.part.version, self.attributes.part.version, self.links.part.version)
    guard self.version.rawValue > 0, newest <= self.version else { throw .contradiction("version") }
    guard (self.attributes.part.type == .credential) == !self.credential.isEmpty else {
      throw .contradiction("credential")
    }
  }

  package init(serialized bytes: [UInt8]) throws(RecordError) {
    guard let record = InodeRecord(usualEncoding: bytes) else {
      self = try InodeRecord(Blocktree_V1_InodeRecord(body: bytes, field: "record"))
      return
    }
    try record.requireConsistent()
    self = record
  }

  package var message: Blocktree_V1_InodeRecord {
    .with {
      $0.fileID = self.fileID.message
      $0.version = self.version.rawValue
      $0.content = self.content.message
      $0.attributes = self.attributes.message
      $0.links = self.links.message
      $0.credential = Data(self.credential)
      if let acceptance = self.acceptance { $0.acceptance = acceptance.message }
    }
  }

  package func serialized() throws(RecordError) -> [UInt8] {
    do {
      let bytes: [UInt8] = try self.message.serializedBytes()
      guard bytes.count <= RecordLimits.recordByteCountMax else { throw RecordError.tooLarge("record") }
      return bytes
    } catch let error as RecordError {
      throw error
    } catch {
      throw .malformed("record")
    }
  }
}

extension FileInfo {
  package var message: Blocktree_V1_FileInfo {
    .with {
      $0.fileID = self.fileID.message
      $0.type = self.type.message
      $0.size = self.size
      $0.version = self.version.rawValue
      $0.linkCount = self.linkCount
      $0.mode = UInt32(self.rules.mode.rawValue)
      $0.owner = self.rules.owner.description
      $0.group = self.rules.group.description
      $0.access = self.rules.entries.map(\.message)
      $0.modifiedNs = self.modified.nanoseconds
      if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: self.modified.sinceEpoch) { $0.modified = time }
      $0.changedNs = self.changed
      $0.accessedNs = self.accessed.nanoseconds
      if let time = Blocktree_V1_FileTime.beyondInt64(nanoseconds: self.accessed.sinceEpoch) { $0.accessed = time }
      $0.createdNs = self.created
      $0.storedBytes = self.sectorBytesWithHoles
      $0.servedByGeneration = self.servedByGeneration?.rawValue ?? 0
      $0.isStale = self.isStale
      $0.keyEpoch = self.keyEpoch
      $0.readcaps = self.readcapHolders.map(\.description)
      $0.isCutOff = self.isCutOff
      $0.isHeld = self.isHeld
      if let share = self.share { $0.share = share.message }
      if let permission = self.sharePermission { $0.sharePermission = UInt32(permission.rawValue) }
      if let unix = self.unix { $0.unix = unix.message }
      if let count = self.directoryCount { $0.directoryCount = count }
      if let trash = self.trash { $0.trash = trash.message }
      if let hasAny = self.hasExtendedAttributes { $0.hasExtendedAttributes_p = hasAny }
      $0.holeBytes = self.holeBytes
      $0.contentToken = self.contentToken.description
    }
  }
}
