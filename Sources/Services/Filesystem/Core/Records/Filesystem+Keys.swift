// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Inodes
private import Support
internal import Trust

// The key of a file or directory is in its directory entry, so a directory's key opens everything below. A process
// starts with the key of its home, from a readcap.
//
// Each entry records the epoch of the directory's key in which its own key was created. So a new directory key makes
// all keys in the directory *compromised* without changing the entries: former readers may know them. Before a writer
// uses a compromised key, it replaces the compromised keys on the path, from the top down.

/// Keys that this process has from readcaps, not from directory entries: those of its home and of cut-off directories.
final class KeysFromReadcaps: Sendable {
  /// When there are this many keys, all but the home's are dropped, and readcaps are opened again.
  private static let countMax = 4_096

  private let home: FileID
  private let keys: Mutex<[FileID: FileKey]>

  init(home: FileID, key: FileKey) {
    self.home = home
    self.keys = Mutex([home: key])
  }

  /// The newest known key of the home.
  ///
  /// - Parameter initialKey: the key that the process started with.
  func homeKey(else initialKey: FileKey) -> FileKey { self.keys.withLock { $0[self.home] ?? initialKey } }

  var hasOnlyHome: Bool { self.keys.withLock { $0.count == 1 } }

  subscript(file: FileID) -> FileKey? { self.keys.withLock { $0[file] } }

  /// Sets the key of the home. Its epoch falls if the parent cluster was restored.
  func setHomeKey(_ key: FileKey) { self.keys.withLock { $0[self.home] = key } }

  func note(_ key: FileKey, of file: FileID) {
    self.keys.withLock { keys in
      if let known = keys[file], known.epoch > key.epoch { return }
      if keys.count >= Self.countMax, keys[file] == nil {
        let home = keys[self.home]
        keys = [:]
        keys[self.home] = home
      }
      keys[file] = key
    }
  }
}

extension Filesystem {
  /// The newest key of an inode, from a readcap for this process; nil if no such readcap contains the newest key.
  ///
  /// - Parameter record: must be verified.
  func openReadcap(of record: InodeRecord) -> FileKey? {
    let key = Self.openReadcap(of: record, identity: self.identity, agreementKey: self.agreementKey)
    return key?.epoch == record.content.part.keyEpoch ? key : nil
  }

  /// The inode of an entry, with the key that opens its present version.
  func state(of entry: DirectoryEntry) async throws(FilesystemError) -> InodeState {
    var key: FileKey? = entry.key
    if entry.needsRecordForKey, let record = try await self.newestRecord(entry.fileID) {
      key = try await self.key(of: entry, with: record, isVerified: false)
    }
    return self.inodes.state(entry.fileID, type: entry.type, key: key)
  }

  /// The key of an entry, given its inode's newest record. Nil for a credential file, and for a cut-off inode for which
  /// this process has no readcap.
  func key(of entry: DirectoryEntry, with record: InodeRecord, isVerified: Bool) async throws(FilesystemError)
    -> FileKey?
  {
    guard entry.needsRecordForKey else { return entry.key }
    let epoch: UInt32 = record.content.part.keyEpoch
    // The inode is changing to the next key, or has already done so.
    if let next = entry.nextKey { return next.epoch == epoch ? next : entry.key }
    if let known = self.keysFromReadcaps[entry.fileID], known.epoch == epoch { return known }
    if !isVerified { try await self.verify(record) }
    guard let key = self.openReadcap(of: record) else { return nil }
    self.keysFromReadcaps.note(key, of: entry.fileID)
    return key
  }

  /// Throws if a state's key is not the newest key of the inode.
  ///
  /// - Parameter record: must be verified.
  /// - Throws: `keyOutdated` when the key was replaced after the lookup; `noKey` when this process did not get the new
  ///   one.
  func requireCurrentKey(_ state: InodeState, for record: InodeRecord) throws(FilesystemError) {
    guard let key = state.key, key.epoch != record.content.part.keyEpoch else { return }
    if state.fileID == self.home.fileID {
      guard let new = self.openReadcap(of: record) else { throw .noKey(state.fileID) }
      self.keysFromReadcaps.setHomeKey(new)
    }
    throw .keyOutdated(state.fileID)
  }

  /// Throws `keyOutdated` if a state's key has the right epoch, but a restore has led to another key for that epoch.
  ///
  /// - Parameter checked: a record for which the key was right.
  func requireKeyOfSameHistory(_ state: InodeState, for record: InodeRecord, after checked: InodeRecord?)
    throws(FilesystemError)
  {
    guard let key = state.key else { return }
    if state.fileID == self.home.fileID, !self.home.path.isRoot, checked?.attributes != record.attributes,
      let present = self.openReadcap(of: record), present != key
    {
      self.keysFromReadcaps.setHomeKey(present)
      throw .keyOutdated(state.fileID)
    }
    guard record.accepts(key) else { throw .keyOutdated(state.fileID) }
  }

  /// Seals a new key to the principals of existing readcaps. Leaves out principals whose key-agreement key is unknown.
  func resealedReadcaps(_ readcaps: [Readcap], of file: FileID, sealing key: FileKey) async -> [Readcap] {
    var sealed: [Readcap] = []
    for readcap in readcaps {
      var recipient: AgreementPublicKey?
      if readcap.recipientPublicKey.isEmpty {
        recipient = await self.credentialInCluster(of: readcap.principal)?.claims.agreementKey
      } else {
        recipient = try? AgreementPublicKey(x963Representation: readcap.recipientPublicKey)
      }
      guard let recipient, Digest32(sha256: recipient.x963Representation) == readcap.recipientKeyID,
        let new = try? Readcap(
          sealing: key, of: file, domain: self.identity.domain, to: recipient, at: readcap.principal)
      else { continue }
      sealed.append(new)
    }
    return sealed
  }

  /// The credential file of a principal; nil when it does not exist, or no process that stores it can be reached.
  func credential(of principal: TreePath) async -> CredentialFile? {
    if let stored = self.role.storedCredential(at: principal) { return stored }
    return await self.remoteLookups.credential(principal)
  }

  func makeReadcap(
    _ key: FileKey, of file: FileID, to recipient: AgreementPublicKey, at path: TreePath
  ) throws(FilesystemError) -> Readcap {
    do throws(TrustError) {
      return try Readcap(sealing: key, of: file, domain: self.identity.domain, to: recipient, at: path)
    } catch {
      throw .badCredential(error.rawValue)
    }
  }

  package static func randomContentID() -> [UInt8] {
    var generator = SystemRandomNumberGenerator()
    // Each call of the generator is a system call.
    return withUnsafeBytes(of: (generator.next(), generator.next()) as (UInt64, UInt64), Array.init)
  }
}

extension DirectoryEntry {
  /// Whether the entry has two keys, or its key is only in readcaps.
  fileprivate var needsRecordForKey: Bool { self.nextKey != nil || self.key == nil && self.type != .credential }
}

extension Readcap {
  init(
    sealing key: FileKey, of file: FileID, domain: DomainID, to recipient: AgreementPublicKey, at path: TreePath
  ) throws(TrustError) {
    let context = ReadcapContext(
      domain: domain, generation: file.generation.rawValue, inode: file.inode.rawValue, epoch: key.epoch,
      recipient: path)
    let seal = try ReadcapCiphertext.seal(SymmetricKey(data: key.bytes), to: recipient, context: context)
    self.init(
      principal: path, keyID: Digest32(sha256: recipient.x963Representation), epoch: key.epoch, sealedKey: seal.bytes,
      agreementKey: Array(recipient.x963Representation))
  }
}
