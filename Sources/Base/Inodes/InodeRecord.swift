// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The type of an inode. Set when the inode is created, and never changed.
package enum FileType: UInt8, Hashable, Sendable {
  case file = 1
  case directory = 2
  case symbolicLink = 3
  case credential = 4
  case superblock = 5
}

/// The part of a record that the writer signs: size, keys and the digest of the whole content.
package struct ContentPart: Hashable, Sendable {
  package var fileID: FileID
  /// The version of the record that committed this content. Setting it declares the plain bytes changed.
  package var version: Version { didSet { (self.plainVersion, self.plainToken) = (self.version, nil) } }
  /// The version that last changed the plain bytes. Lower than ``version`` if they were only sealed again since.
  package var plainVersion: Version
  /// The token at ``plainVersion``, if the bytes were sealed again since.
  package var plainToken: ContentToken?
  /// Bytes in the file, at most `TreeShape.fileByteCountMax`.
  package var size: UInt64
  /// Bytes in a sector: a power of two from 4,096 to 65,536.
  package var sectorSize: Int
  /// 16 random bytes that stay the same for the life of the file.
  package var stableContentID: [UInt8]
  /// The epoch of the key that new sectors are sealed under, from 1.
  package var keyEpoch: UInt32
  /// The tree's leaves, if the file has at most `TreeShape.recordLeavesMax` sectors.
  package var recordLeaves: [Leaf] = []
  /// The digest of the tree's top node; zero if the file has only holes, or its leaves are in the record.
  package var integrityRoot: Digest32 = .zero
  /// Levels of tree nodes.
  package var treeLevels = 0
  /// The sealed content of a tiny file, which has no sectors.
  package var inlineContent: [UInt8] = []
  /// Nanoseconds since 1970 UTC.
  package var modified: FileTime
  /// The principal on whose behalf a filesystem service signed; nil if the writer signed itself.
  package var actingFor: TreePath?
  /// Not used by this release, and therefore 0: locks have fencing tokens of another kind.
  package var unusedFencingToken: UInt64 = 0
  /// Keys of earlier epochs, each sealed under the next, newest first.
  package var earlierKeys: [SealedEpochKey] = []
  /// The number of consecutive key changes, up to the present key, that only retired a trusted process. Data under the
  /// keys that they have replaced needs no resealing.
  package var keysOnlyRotations: Int = 0
  /// For a directory: the format of its entries.
  package var directoryFormat: UInt32 = 0
  /// For a directory: the number of its entries that are directories; nil if never counted.
  package var directoryCount: UInt32?
  /// The number of sectors that are holes, or a lower number: see ``IntegrityTree/knownHoleSectorCount``.
  package var knownHoleSectorCount: UInt64 = 0

  package init(
    fileID: FileID, version: Version, size: UInt64 = 0, sectorSize: Int, contentID: [UInt8], keyEpoch: UInt32 = 1,
    modified: Int64
  ) {
    self.fileID = fileID
    self.version = version
    self.plainVersion = version
    self.size = size
    self.sectorSize = sectorSize
    self.stableContentID = contentID
    self.keyEpoch = keyEpoch
    self.modified = FileTime(nanoseconds: modified)
  }

  /// Declares that the plain bytes equal those of `former`, so that conditions still hold. Set ``version`` first.
  package mutating func markAsResealed(from former: ContentPart) {
    (self.plainVersion, self.plainToken) = (former.plainVersion, ContentToken(former))
  }

  /// Sectors of the file, including holes; 0 for inline content.
  package var sectorCount: UInt64 {
    self.inlineContent.isEmpty ? TreeShape.sectorCount(byteCount: self.size, sectorSize: self.sectorSize) : 0
  }
}

/// The key of an earlier epoch, sealed under the key of the next one.
package struct SealedEpochKey: Hashable, Sendable {
  package var epoch: UInt32
  package var sealedKey: [UInt8]

  package init(epoch: UInt32, sealedKey: [UInt8]) {
    self.epoch = epoch
    self.sealedKey = sealedKey
  }
}

/// The part of a record that holds permissions and other attributes.
package struct AttributesPart: Hashable, Sendable {
  package var fileID: FileID
  package var version: Version
  package var type: FileType
  package var rules: AccessRules
  /// For a shared folder: its people.
  package var share: Share?
  /// Keys sealed to principals.
  package var readcaps: [Readcap] = []
  /// Nanoseconds since 1970 UTC, like all times here.
  package var changed: Int64
  /// The access time, if set explicitly.
  package var explicitAccessTime: FileTime?
  /// A modification time that was set explicitly, for the content version in `explicitTimeContentVersion`.
  package var explicitModificationTime: FileTime = 0
  package var explicitTimeContentVersion: Version = .absent
  package var created: Int64
  package var actingFor: TreePath?
  /// For a delegated directory: the generation that serves it.
  package var servedByGeneration: Generation?
  /// Whether the key is in no directory entry, only in readcaps.
  package var isCutOff = false
  /// For a regular file: whether it exists only while it has an exclusive lock.
  package var isHeld: Bool = false
  /// For the root directory: the key id of the only authority that may issue new credentials; nil for all.
  package var soleAuthority: Digest32?
  /// Sealed extended attributes.
  package var extendedAttributes: [UInt8] = []

  package init(
    fileID: FileID, version: Version, type: FileType, rules: AccessRules, changed: Int64, created: Int64
  ) {
    self.fileID = fileID
    self.version = version
    self.type = type
    self.rules = rules
    self.changed = changed
    self.created = created
  }
}

/// A key sealed to a principal.
package struct Readcap: Hashable, Sendable {
  package var principal: TreePath
  /// SHA-256 of the principal's key-agreement public key.
  package var recipientKeyID: Digest32
  package var epoch: UInt32
  /// The encapsulated key and the ciphertext (HPKE).
  package var sealedKey: [UInt8]
  /// The key-agreement public key (X9.63, 65 bytes), which the next key is sealed to; empty if it was not recorded.
  package var recipientPublicKey: [UInt8]

  package init(principal: TreePath, keyID: Digest32, epoch: UInt32, sealedKey: [UInt8], agreementKey: [UInt8] = []) {
    self.principal = principal
    self.recipientKeyID = keyID
    self.epoch = epoch
    self.sealedKey = sealedKey
    self.recipientPublicKey = agreementKey
  }
}

/// The part of a record that says in which directories the inode has names.
package struct LinksPart: Hashable, Sendable {
  package var fileID: FileID
  package var version: Version
  /// The number of names.
  package var count: UInt32
  /// The directories that hold these names, once for each name.
  package var parents: [FileID]
  package var pending: PendingMark?
  /// Whether the only name is in the trash, so that only filesystem services may change the inode and those below it.
  package var isFrozen: Bool = false
  /// When the inode was last known to be in a share that it may have left, in nanoseconds since 1970 UTC; 0 for never.
  package var lastShared: Int64 = 0
  /// Identifies a file across saves; 0 if unknown.
  package var lineage: Int64 = 0
  /// Set if another cluster stores the directory. Read it through ``InodeRecord/entryCopy``.
  package var entryCopy: EntryCopy?
  package var actingFor: TreePath?

  package init(fileID: FileID, version: Version, count: UInt32, parents: [FileID]) {
    self.fileID = fileID
    self.version = version
    self.count = count
    self.parents = parents
  }
}

/// Marks an inode that waits for its first name, whose names are being changed by several commits, or that has lost its
/// last name while it is open.
package struct PendingMark: Hashable, Sendable {
  package var directory: FileID
  package var operation: OperationID?
  package var since: Int64
  /// Whether cleanup has decided to delete the inode. It cannot get a name any more.
  package var isCondemned: Bool
  /// Whether the inode had a name, and is kept only because a client has it open.
  package var isRemovedWhileOpen: Bool
  /// Whether the content is still being uploaded, so that no directory can contain a name yet.
  package var isUploading: Bool
  /// Whether the client can continue the upload in another call.
  package var isResumable: Bool = false
  /// Whether the last call of a resumable upload has ended.
  package var isWaiting: Bool = false
  /// The term of the directory's cluster when the mark was set; 0 if it is unknown.
  package var directoryTerm: UInt64 = 0

  package init(
    directory: FileID, operation: OperationID?, since: Int64, isCondemned: Bool = false,
    isRemovedWhileOpen: Bool = false,
    isUploading: Bool = false
  ) {
    self.directory = directory
    self.operation = operation
    self.since = since
    self.isCondemned = isCondemned
    self.isRemovedWhileOpen = isRemovedWhileOpen
    self.isUploading = isUploading
  }
}

/// Identifies a mutating operation, so that retries are applied once.
package struct OperationID: Hashable, Sendable {
  /// 16 bytes.
  package let session: [UInt8]
  /// Counts from 1.
  package let sequence: UInt64

  package init(session: [UInt8], sequence: UInt64) {
    self.session = session
    self.sequence = sequence
  }
}

/// A part of a record with its signature, together with the exact bytes that were signed.
///
/// A class, because one request copies a record many times, and a reference is cheaper to copy than all fields.
package final class Signed<Part: RecordPart>: Hashable, Sendable {
  package let part: Part
  /// The bytes that were signed.
  package let body: [UInt8]
  /// SHA-256 of `body`.
  package let digest: Digest32
  package let signature: BatchSignature
  /// The digest of the signer's certificate chain.
  package let signerChainDigest: Digest32

  /// Parses a stored or received part. Does not verify the signature.
  package init(body: [UInt8], signature: BatchSignature, signer: Digest32) throws(RecordError) {
    guard body.count <= RecordLimits.partByteCountMax else { throw .tooLarge("part") }
    self.part = try Part(body: body)
    self.body = body
    self.digest = Digest32(sha256: body)
    self.signature = signature
    self.signerChainDigest = signer
  }

  fileprivate init(part: Part, body: [UInt8], digest: Digest32, signature: BatchSignature, signer: Digest32) {
    self.part = part
    self.body = body
    self.digest = digest
    self.signature = signature
    self.signerChainDigest = signer
  }

  package static func == (left: Signed, right: Signed) -> Bool {
    left.digest == right.digest && left.signerChainDigest == right.signerChainDigest
      && left.signature == right.signature
  }

  package func hash(into hasher: inout Hasher) { hasher.combine(self.digest) }
}

/// A part of a record with a signature of its own.
package protocol RecordPart: Hashable, Sendable {
  /// The purpose that its signature is bound to.
  static var purpose: SigningPurpose { get }
  var fileID: FileID { get }
  var version: Version { get }
  var actingFor: TreePath? { get }
  init(body: [UInt8]) throws(RecordError)
  func encoded() throws(RecordError) -> [UInt8]
}

/// An inode's record: three parts with separate signatures, and the cluster's acceptance of their combination.
package struct InodeRecord: Hashable, Sendable {
  package var fileID: FileID
  package var version: Version
  package var content: Signed<ContentPart>
  package var attributes: Signed<AttributesPart>
  package var links: Signed<LinksPart>
  /// The signed credential of a credential file, which every principal can read; empty for other types.
  package var credential: [UInt8]
  /// Nil until the cluster has accepted the record.
  package var acceptance: Acceptance?

  package init(
    fileID: FileID, version: Version, content: Signed<ContentPart>, attributes: Signed<AttributesPart>,
    links: Signed<LinksPart>, credential: [UInt8] = [], acceptance: Acceptance? = nil
  ) {
    self.fileID = fileID
    self.version = version
    self.content = content
    self.attributes = attributes
    self.links = links
    self.credential = credential
    self.acceptance = acceptance
  }

  /// The digest that the cluster signs. It covers the parts of this version and their signers.
  package var acceptanceDigest: Digest32 {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(24 + 24 + 8 * Digest32.byteCount)
    bytes.append(contentsOf: "blocktree/acceptance/v1".utf8)
    for number in [self.fileID.generation.rawValue, self.fileID.inode.rawValue, self.version.rawValue] {
      withUnsafeBytes(of: number.bigEndian) { bytes.append(contentsOf: $0) }
    }
    func append(_ digest: Digest32, _ signer: Digest32) {
      digest.withUnsafeBytes { bytes.append(contentsOf: $0) }
      signer.withUnsafeBytes { bytes.append(contentsOf: $0) }
    }
    append(self.content.digest, self.content.signerChainDigest)
    append(self.attributes.digest, self.attributes.signerChainDigest)
    append(self.links.digest, self.links.signerChainDigest)
    append(self.credential.isEmpty ? .zero : Digest32(sha256: self.credential), .zero)
    return Digest32(sha256: bytes)
  }
}

/// The cluster's signed statement that the record's signers had the necessary permissions at the time of the commit.
package final class Acceptance: Hashable, Sendable {
  package let signature: BatchSignature
  package let signerChainDigest: Digest32
  /// Nanoseconds since 1970 UTC.
  package let accepted: Int64

  package init(signature: BatchSignature, signer: Digest32, accepted: Int64) {
    self.signature = signature
    self.signerChainDigest = signer
    self.accepted = accepted
  }

  package static func == (left: Acceptance, right: Acceptance) -> Bool {
    left.accepted == right.accepted && left.signerChainDigest == right.signerChainDigest
      && left.signature == right.signature
  }

  package func hash(into hasher: inout Hasher) { hasher.combine(self.signature) }
}

/// Reasons why a record is invalid.
package enum RecordError: Error, Hashable, Sendable {
  /// The bytes are not a record, or a field has an impossible value. Names the field.
  case malformed(String)
  /// A part exceeds its limit. Names the part.
  case tooLarge(String)
  /// The parts contradict each other. Names the field.
  case contradiction(String)
}

package enum RecordLimits {
  package static let partByteCountMax = 32_768
  package static let credentialByteCountMax = 32_768
  package static let recordByteCountMax = 65_536
  package static let accessEntriesMax = 64
  package static let readcapsMax = 64
  static let readcapSealedKeyByteCountMax: Int = 512
  static let readcapPublicKeyByteCountMax: Int = 128
  package static let nameCountMax = 1_000
  package static let inlineContentByteCountMax = 4_096 + 28
  package static let extendedAttributesByteCountMax = 16_384
  package static let earlierKeysMax = 256
  /// Bytes of a new held file.
  package static let heldFileByteCountMax: Int = 65_536
  /// Bytes of a directory's sectors: enough for about ten million entries.
  package static let format1DirectoryByteCountMax: UInt64 = 1 << 30
  /// Bytes of the sectors of a directory in format 2, which numbers them with 32 bits.
  package static let format2DirectoryByteCountMax: UInt64 = 1 << 44
  package static let sectorSizes = [4_096, 8_192, 16_384, 32_768, 65_536]
}

/// Signs record parts. All parts of one kind in a commit share a signature.
package struct RecordSigner: Sendable {
  package let key: SigningKey
  /// The digest of the signer's certificate chain.
  package let chainDigest: Digest32
  /// Remembers the signatures made here, so that this process need not verify them.
  private let verifiedSignatures: SignatureCache?

  package init(key: SigningKey, chainDigest: Digest32, cache: SignatureCache? = nil) {
    self.key = key
    self.chainDigest = chainDigest
    self.verifiedSignatures = cache
  }

  /// Signs parts of one kind with one signature.
  package func sign<Part: RecordPart>(_ parts: [Part]) throws -> [Signed<Part>] {
    let bodies = try parts.map { try $0.encoded() }
    let digests = bodies.map { Digest32(sha256: $0) }
    let signatures = try self.key.sign(digests, purpose: Part.purpose, cache: self.verifiedSignatures)
    return parts.indices.map { index in
      Signed(
        part: parts[index], body: bodies[index], digest: digests[index], signature: signatures[index],
        signer: self.chainDigest)
    }
  }

  /// Signs a single part.
  package func sign<Part: RecordPart>(_ part: Part) throws -> Signed<Part> {
    let body = try part.encoded()
    let digest = Digest32(sha256: body)
    let signature = try self.key.sign(digest, purpose: Part.purpose, cache: self.verifiedSignatures)
    return Signed(part: part, body: body, digest: digest, signature: signature, signer: self.chainDigest)
  }
}

extension InodeRecord {
  /// The mark of an upload that its client can continue; nil for all other inodes.
  package var resumableUploadMark: PendingMark? {
    guard let mark = self.links.part.pending, mark.isUploading, mark.isResumable, !mark.isCondemned,
      self.links.part.count == 0, self.attributes.part.type == .file
    else { return nil }
    return mark
  }
}
