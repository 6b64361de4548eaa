// SPDX-License-Identifier: Apache-2.0

internal import Crypto
package import Trust

/// The name and key of an inode whose directory another cluster stores. With it, a site's store is complete by itself.
///
/// It is sealed to the principals who could read the entry when the copy was made, so it opens nothing further.
package struct EntryCopy: Hashable, Sendable {
  /// A restore may add one more reader.
  static let readersMax: Int = 64
  private static let tagByteCount: Int = 8

  let keyEpoch: UInt32
  let sealedName: [UInt8]
  let sealedKey: [UInt8]
  /// For each reader: the beginning of its key id, and the sealed wrapping key.
  var readers: [[UInt8]]
  /// The number of directories whose keys opened the entry.
  package let openDepth: Int

  /// The principals whose readcaps open a directory.
  package struct Readers: Hashable, Sendable {
    fileprivate let publicKeys: [[UInt8]]
    private let directoryEpoch: UInt32?
    package let openDepth: Int

    /// - Parameter way: the records from the directory up to the root directory, or to a cut-off one.
    package init(way: [InodeRecord]) {
      self.openDepth = way.firstIndex { $0.attributes.part.isCutOff }.map { $0 + 1 } ?? way.count
      self.directoryEpoch = way.first?.content.part.keyEpoch
      let readcaps: [Readcap] = way.prefix(self.openDepth).flatMap { record in
        record.attributes.part.readcaps.filter { $0.epoch == record.content.part.keyEpoch }
      }
      // The limit must not exclude the root key.
      let all: [[UInt8]] = (readcaps.filter(\.principal.isRoot) + readcaps).map(\.recipientPublicKey)
      var seen: Set<[UInt8]> = []
      let distinct: [[UInt8]] = all.filter { !$0.isEmpty && seen.insert($0).inserted }
      self.publicKeys = Array(distinct.prefix(EntryCopy.readersMax))
    }
  }

  /// Makes copies for one set of readers. Only its initializer uses public-key cryptography.
  package struct Sealer: Sendable {
    package let readers: Readers
    private let wrappingKey: FileKey
    private let seals: [[UInt8]]

    package init(for readers: Readers, in domain: DomainID) {
      let key: FileKey = .random()
      self.readers = readers
      self.wrappingKey = key
      self.seals = readers.publicKeys.compactMap {
        try? EntryCopy.seal(key, to: AgreementPublicKey(x963Representation: $0), in: domain)
      }
    }

    package func copy(name: PathComponent, key: FileKey, of record: InodeRecord) -> EntryCopy? {
      // The padding hides the name's length.
      let padded: [UInt8] = name.bytes + [UInt8](repeating: 0, count: PathComponent.byteCountMax - name.bytes.count)
      return try? EntryCopy(
        keyEpoch: key.epoch, sealedName: record.cipher(key).seal(padded, as: .copiedName),
        sealedKey: record.cipher(self.wrappingKey).seal(key.bytes, as: .copiedKey), readers: self.seals,
        openDepth: self.readers.openDepth)
    }

    package func hasSameReaders(as copy: EntryCopy?) -> Bool {
      guard let copy, copy.openDepth == self.readers.openDepth else { return false }
      return copy.readers.elementsEqual(self.seals) { $0.starts(with: $1.prefix(EntryCopy.tagByteCount)) }
    }
  }

  /// This copy with one more reader; nil if `holder` cannot open it.
  package func adding(_ reader: AgreementPublicKey, by holder: AgreementPrivateKey, in domain: DomainID) -> EntryCopy? {
    guard let key = self.wrappingKey(for: holder, in: domain), let seal = try? Self.seal(key, to: reader, in: domain)
    else { return nil }
    var copy: EntryCopy = self
    copy.readers = Array(self.readers.prefix(Self.readersMax)) + [seal]
    return copy
  }

  fileprivate func wrappingKey(for reader: AgreementPrivateKey, in domain: DomainID) -> FileKey? {
    let tag: [UInt8] = Self.tag(of: reader.publicKey)
    guard let seal = self.readers.first(where: { $0.starts(with: tag) }),
      let ciphertext = try? ReadcapCiphertext(bytes: Array(seal.dropFirst(tag.count))),
      let key = try? ciphertext.open(with: reader, context: Self.context(domain))
    else { return nil }
    return key.withUnsafeBytes { FileKey(bytes: $0, epoch: 1) }
  }

  private static func seal(_ key: FileKey, to reader: AgreementPublicKey, in domain: DomainID) throws -> [UInt8] {
    try self.tag(of: reader) + ReadcapCiphertext.seal(key.symmetricKey, to: reader, context: self.context(domain)).bytes
  }

  private static func tag(of reader: AgreementPublicKey) -> [UInt8] {
    Array(Digest32(sha256: reader.x963Representation).bytes.prefix(self.tagByteCount))
  }

  /// No file has this id, so a seal cannot pass for a readcap.
  private static func context(_ domain: DomainID) -> ReadcapContext {
    ReadcapContext(domain: domain, generation: 0, inode: 0, epoch: 1, recipient: .root)
  }
}

extension InodeRecord {
  /// The directory of another cluster in which a filesystem service has named this inode. The first links part does not
  /// count, because any writer of that directory can sign one.
  package var foreignParent: FileID? {
    guard self.links.part.version.rawValue > 1 else { return nil }
    return self.links.part.parents.first { $0.generation != self.fileID.generation }
  }

  /// The copy of the entry in ``foreignParent``, unless the key was replaced without it.
  package var entryCopy: EntryCopy? {
    guard let copy = self.links.part.entryCopy, copy.keyEpoch == self.content.part.keyEpoch, self.foreignParent != nil
    else { return nil }
    return copy
  }

  /// Whether this is the present key, as far as the record shows. After a restore, two keys can have the same epoch.
  package func accepts(_ key: FileKey) -> Bool {
    key.epoch == self.content.part.keyEpoch && (self.entryCopy == nil || self.copiedName(key: key) != nil)
  }

  /// The key of an entry that this record accepts.
  package func key(in entry: DirectoryEntry) -> FileKey? {
    [entry.key, entry.nextKey].compactMap(\.self).first(where: self.accepts)
  }

  package func copiedName(key: FileKey) -> PathComponent? {
    guard let copy = self.entryCopy, let padded = try? self.cipher(key).open(copy.sealedName, as: .copiedName) else {
      return nil
    }
    return try? PathComponent(bytes: padded.filter { $0 != 0 })
  }

  /// The entry according to its copy; nil if no copy is sealed to this reader.
  package func copiedEntry(for reader: AgreementPrivateKey, in domain: DomainID) -> DirectoryEntry? {
    guard let copy = self.entryCopy, let wrappingKey = copy.wrappingKey(for: reader, in: domain),
      let bytes = try? self.cipher(wrappingKey).open(copy.sealedKey, as: .copiedKey),
      let key = FileKey(bytes: bytes, epoch: copy.keyEpoch), let name = self.copiedName(key: key)
    else { return nil }
    return DirectoryEntry(name: name, fileID: self.fileID, type: self.attributes.part.type, key: key)
  }

  fileprivate func cipher(_ key: FileKey) -> SectorCipher {
    SectorCipher(key: key, contentID: self.content.part.stableContentID)
  }
}
