// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Inodes
internal import Trust

/// Proves a caller's rights to a file that it has open at a process.
///
/// The caller stores the proof. If the process fails, another process for the same directory opens the file again with
/// the same rights, even if the permissions have changed. POSIX requires this: a program keeps the rights that it
/// opened a file with. Only a ``ShareReview`` restricts them.
struct OpeningProof: Hashable, Sendable {
  let fileID: FileID
  /// The process at which the file was open.
  let process: TreePath
  /// The principal that opened the file.
  let principal: TreePath
  let permitted: Permission
  /// Whether the file's rules gave the principal any permission when the file was opened.
  let wasPermittedWithoutReadcap: Bool
  /// The path where the file was last found.
  let lastKnownPath: TreePath
  /// When the permissions were checked, in nanoseconds since 1970 UTC. Renewed proofs keep this time.
  let issued: Int64
  /// The key of the file; nil if there is none. Needed when the file has no name any more, so that no directory
  /// contains its key.
  let key: SealedOpenFileKey?
  /// Nil if the file was not in a share.
  let shareLocation: ShareLocation?

  /// Nanoseconds for which a proof replaces the present permissions. Later it only helps to find the file.
  static let lifetime: UInt64 = 86_400_000_000_000
  /// Nanoseconds after which a caller gets a new proof, with the present path and key.
  static let renewal: UInt64 = 3_600_000_000_000
  private static let label = "blocktree/open-file"

  /// The proof in `CanonicalWriter`'s encoding, version 1: generation, inode, process, principal, permissions,
  /// `wasPermittedWithoutReadcap`, path, time, sealed key. In a share, generation and inode of the directory follow,
  /// and those of the shared folder.
  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(self.fileID.generation.rawValue)
    writer.write(self.fileID.inode.rawValue)
    writer.write(bytes: self.process.bytes)
    writer.write(bytes: self.principal.bytes)
    writer.write(self.permitted.rawValue)
    writer.write(self.wasPermittedWithoutReadcap ? 1 as UInt8 : 0)
    writer.write(bytes: self.lastKnownPath.bytes)
    writer.write(UInt64(bitPattern: self.issued))
    writer.write(bytes: self.key?.bytes ?? [])
    for directory in self.shareLocation.map({ [$0.directory, $0.folder] }) ?? [] {
      writer.write(directory.generation.rawValue)
      writer.write(directory.inode.rawValue)
    }
    return writer.bytes
  }

  /// - Parameter now: nanoseconds since 1970 UTC.
  func hasExpired(at now: Int64) -> Bool { (Int128(now) - Int128(self.issued)).magnitude >= Self.lifetime }

  fileprivate init(bytes: [UInt8]) throws(TrustError) {
    var reader = try CanonicalReader(bytes, label: Self.label)
    self.fileID = FileID(generation: Generation(try reader.integer()), inode: InodeNumber(try reader.integer()))
    self.process = try Self.path(&reader)
    self.principal = try Self.path(&reader)
    self.permitted = Permission(rawValue: try reader.integer()).intersection([.read, .write])
    self.wasPermittedWithoutReadcap = try reader.flag()
    self.lastKnownPath = try Self.path(&reader)
    self.issued = Int64(bitPattern: try reader.integer())
    self.key = SealedOpenFileKey(bytes: try reader.bytes(countMax: SealedOpenFileKey.byteCount))
    let (directory, folder): (FileID?, FileID?) = (try Self.optionalID(&reader), try Self.optionalID(&reader))
    self.shareLocation = directory.map { ShareLocation(directory: $0, folder: folder ?? $0) }
    try reader.requireAtEnd()
  }

  private static func optionalID(_ reader: inout CanonicalReader) throws(TrustError) -> FileID? {
    if (try? reader.requireAtEnd()) != nil { return nil }
    return FileID(generation: Generation(try reader.integer()), inode: InodeNumber(try reader.integer()))
  }

  private static func path(_ reader: inout CanonicalReader) throws(TrustError) -> TreePath {
    guard let path = try? TreePath(parsing: try reader.bytes(countMax: TreePath.byteCountMax)) else {
      throw .malformed
    }
    return path
  }

  init(of file: OpenFile, at process: TreePath, key: SealedOpenFileKey?) {
    self.fileID = file.fileID
    self.process = process
    self.principal = file.principal
    self.permitted = file.permitted
    self.wasPermittedWithoutReadcap = file.wasPermittedWithoutReadcap
    self.lastKnownPath = file.path
    self.issued = file.openedAt
    self.key = key
    self.shareLocation = file.use.shareLocation
  }
}

/// A proof, signed by the process at which the file was open.
struct SignedOpeningProof: Hashable, Sendable {
  let proof: OpeningProof
  let key: VerifyingKey
  private let signature: BatchSignature

  /// Room for three paths and some hundred bytes.
  static let byteCountMax = 16_384
  private static let label = "blocktree/signed-open-file"

  init(_ proof: OpeningProof, _ key: SigningKey) throws(TrustError) {
    self.proof = proof
    self.key = key.verifyingKey
    self.signature = try key.sign(Digest32(sha256: proof.bytes), purpose: .openFile)
  }

  var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(bytes: self.proof.bytes)
    writer.write(bytes: self.key.x963Representation)
    writer.write(bytes: self.signature.bytes)
    return writer.bytes
  }

  /// Verifies the signature. Does not check whether the process may issue such a proof.
  init(bytes: [UInt8]) throws(TrustError) {
    guard bytes.count <= Self.byteCountMax else { throw .tooLong }
    var reader = try CanonicalReader(bytes, label: Self.label)
    let signed = try reader.bytes(countMax: Self.byteCountMax)
    self.key = try VerifyingKey(x963Representation: reader.bytes(countMax: 65))
    self.signature = try BatchSignature(bytes: reader.bytes(countMax: BatchSignature.byteCountMax))
    try reader.requireAtEnd()
    guard self.signature.isValid(digest: Digest32(sha256: signed), purpose: .openFile, key: self.key, cache: nil) else {
      throw .badSignature
    }
    self.proof = try OpeningProof(bytes: signed)
  }
}

/// The key of an open file, as an ``OpeningProof`` contains it: sealed with the key of a directory above the file.
///
/// Each one is sealed with a separate key that is derived from the directory's key. So the number of opened files does
/// not matter for the lifetime of the directory's key.
struct SealedOpenFileKey: Hashable, Sendable {
  /// The epoch of the directory's key, the epoch of the file's key, salt, nonce, sealed key and tag.
  let bytes: [UInt8]

  private static let saltByteCount = 32
  static let byteCount = 8 + saltByteCount + 12 + 16 + FileKey.byteCount
  private static let keyDerivationInfo = Array("blocktree/open-file key".utf8)

  /// Nil if the length is wrong.
  init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    self.bytes = bytes
  }

  init?(_ key: FileKey, under directory: FileKey) {
    let salt = SymmetricKey(size: .bits256).withUnsafeBytes { Array($0) }
    let epochs = [directory.epoch, key.epoch].flatMap { epoch in withUnsafeBytes(of: epoch.bigEndian, Array.init) }
    let sealed = try? AES.GCM.seal(key.bytes, using: Self.key(from: directory, salt), authenticating: epochs)
    guard let combined = sealed?.combined else { return nil }
    self.init(bytes: epochs + salt + combined)
  }

  /// Nil if `directory` is not the key that it was sealed with.
  func open(with directory: FileKey) -> FileKey? {
    let (epochs, rest) = (self.bytes[..<8], self.bytes[8...])
    func epoch(_ bytes: ArraySlice<UInt8>) -> UInt32 { bytes.reduce(0) { $0 << 8 | UInt32($1) } }
    guard epoch(epochs.prefix(4)) == directory.epoch,
      let box = try? AES.GCM.SealedBox(combined: rest.dropFirst(Self.saltByteCount)),
      let key = try? AES.GCM.open(
        box, using: Self.key(from: directory, Array(rest.prefix(Self.saltByteCount))), authenticating: epochs)
    else { return nil }
    return FileKey(bytes: key, epoch: epoch(epochs.suffix(4)))
  }

  private static func key(from directory: FileKey, _ salt: [UInt8]) -> SymmetricKey {
    HKDF<SHA256>.deriveKey(
      inputKeyMaterial: SymmetricKey(data: directory.bytes), salt: salt, info: Self.keyDerivationInfo,
      outputByteCount: 32)
  }
}
