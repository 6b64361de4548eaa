// SPDX-License-Identifier: Apache-2.0

package import Inodes
package import Trust

/// A background task, as its cluster stores it.
package struct TaskRecord: Hashable, Sendable {
  package enum Kind: UInt8, Hashable, Sendable {
    /// Replaces the keys of everything at or below a path, and seals the contents again.
    case rekey = 1
    /// Takes a directory back from its cluster.
    case drain = 2
    /// Gives the files of an automatic share to its manager. The folder's record stores this task.
    case handover = 3
  }

  /// 32 hexadecimal digits: 16 that identify the owner (see ``quotaOwner``), and 16 random ones.
  /// ``keysOnlySuffix`` or ``reviewSuffix`` can follow.
  package let id: String
  package let kind: Kind
  /// The path of the file or directory when the task began.
  package let path: TreePath
  package let file: FileID
  /// For `rekey` after a credential was removed or replaced: its principal. The readcaps for the former key are removed
  /// before the keys of the files are replaced. The task does nothing as long as the former credential is valid.
  let revokedPrincipal: RevokedPrincipal?
  /// For `drain`: the generation to take the directory back from. If another generation serves the directory now, the
  /// drain is complete. Nil if the record does not name it.
  let drainedGeneration: Generation?
  /// Nanoseconds since 1970 UTC.
  package let started: Int64

  /// A principal whose readcaps must be removed.
  struct RevokedPrincipal: Hashable, Sendable {
    let principal: TreePath
    /// The digest of the key-agreement key to which the readcaps are sealed; nil for any key.
    let keyID: Digest32?
    /// The first 64 bits of the digest of the principal's new key, which gets new readcaps; nil for none. Encoded in
    /// the field of `drainedGeneration`.
    fileprivate(set) var successor: UInt64?
    /// Whether existing data keeps the former keys. Encoded in the task's id.
    fileprivate(set) var keysOnly: Bool

    init(principal: TreePath, keyID: Digest32?, successor: AgreementPublicKey? = nil, keysOnly: Bool = false) {
      self.keysOnly = keysOnly
      self.principal = principal
      self.keyID = keyID
      self.successor = successor.map(Self.keyFingerprint)
    }

    private static func keyFingerprint(_ key: AgreementPublicKey) -> UInt64 {
      Digest32(sha256: key.x963Representation).bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Whether `key` is the principal's new key, which gets new readcaps.
    func isSuperseded(by key: AgreementPublicKey) -> Bool { self.successor == Self.keyFingerprint(key) }

    func has(_ readcap: Readcap) -> Bool {
      readcap.principal == self.principal && (self.keyID ?? readcap.recipientKeyID) == readcap.recipientKeyID
    }
  }

  /// - Parameter taskOwner: the principal or directory whose share of the limit this task uses; nil for a share of its
  ///   own.
  init(
    kind: Kind, path: TreePath, file: FileID, holder: RevokedPrincipal? = nil, generation: Generation? = nil,
    started: Int64,
    taskOwner: TaskQuotaOwner? = nil, reviewsHolders: Bool = false
  ) {
    let taskOwner = taskOwner ?? TaskQuotaOwner(number: .random(in: .min ... .max))
    self.id =
      taskOwner.digits + TaskQuotaOwner(number: .random(in: .min ... .max)).digits
      + (holder?.keysOnly == true ? Self.keysOnlySuffix : reviewsHolders ? Self.reviewSuffix : "")
    self.kind = kind
    self.path = path
    self.file = file
    self.revokedPrincipal = holder
    self.drainedGeneration = generation
    self.started = started
  }

  /// The owner whose share of the limit for tasks this one uses. The id begins with it. A task whose id is
  /// entirely random has a share of its own.
  var quotaOwner: TaskQuotaOwner {
    // Tasks for all credentials that were removed from one directory use the same share.
    if let directory = self.revokedPrincipal?.principal.parent { return TaskQuotaOwner(removingFrom: directory) }
    return TaskQuotaOwner(digits: String(self.id.prefix(TaskQuotaOwner.digitCount)))
  }

  private static let encodingLabel = "blocktree/task"
  private static let idByteCountMax = 64
  private static let keysOnlySuffix = "-keys"
  private static let reviewSuffix: String = "-review"

  /// Whether this `rekey` checks the holders of keys after a restore.
  var reviewsHolders: Bool { self.id.hasSuffix(Self.reviewSuffix) }

  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    writer.write(self.kind.rawValue)
    writer.write(bytes: self.path.bytes)
    writer.write(self.file.generation.rawValue)
    writer.write(self.file.inode.rawValue)
    writer.write(bytes: self.revokedPrincipal?.principal.bytes ?? [])
    writer.write(bytes: self.revokedPrincipal?.keyID?.bytes ?? [])
    writer.write(UInt64(bitPattern: self.started))
    if let last = self.drainedGeneration?.rawValue ?? self.revokedPrincipal?.successor { writer.write(last) }
    return writer.bytes
  }

  /// Decodes `bytes`.
  init(id: String, bytes: [UInt8]) throws(FilesystemError) {
    guard id.utf8.count <= Self.idByteCountMax else { throw .invalid(field: "task") }
    do {
      var reader = try CanonicalReader(bytes, label: Self.encodingLabel)
      guard let kind = Kind(rawValue: try reader.integer()) else { throw FilesystemError.invalid(field: "task") }
      self.id = id
      self.kind = kind
      self.path = try TreePath(parsing: try reader.bytes(countMax: TreePath.byteCountMax))
      self.file = FileID(
        generation: Generation(try reader.integer()), inode: InodeNumber(try reader.integer()))
      let principal = try reader.bytes(countMax: TreePath.byteCountMax)
      let keyID = Digest32(bytes: try reader.bytes(countMax: Digest32.byteCount))
      var holder = principal.isEmpty ? nil : RevokedPrincipal(principal: try TreePath(parsing: principal), keyID: keyID)
      self.started = Int64(bitPattern: try reader.integer(UInt64.self))
      guard self.started >= 0 else { throw FilesystemError.invalid(field: "task") }
      let last = reader.isAtEnd ? nil : Optional(try reader.integer(UInt64.self))
      holder?.successor = last
      holder?.keysOnly = id.hasSuffix(Self.keysOnlySuffix)
      self.revokedPrincipal = holder
      self.drainedGeneration = holder == nil ? last.map { Generation($0) } : nil
      try reader.requireAtEnd()
    } catch {
      throw .invalid(field: "task")
    }
  }
}
