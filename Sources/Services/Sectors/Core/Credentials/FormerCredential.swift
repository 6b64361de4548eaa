// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Trust

/// A credential that is no longer valid, because it was removed or replaced by one with other keys. Neither it nor any
/// credential issued before it is ever accepted again at its path.
package struct FormerCredential: Hashable, Sendable {
  package let path: TreePath
  package let kind: VerifiedCredential.PrincipalKind
  /// The id of the signing key that the credential certified.
  package let keyID: Digest32
  /// The highest serial that is no longer accepted. Serials are milliseconds since 1970, by the issuer's clock.
  package let serial: UInt64
  /// Nanoseconds since 1970 UTC, by the clock of the process that removed the credential.
  package let removedAtNanoseconds: Int64
  /// The expiry of its certificates, in seconds since 1970 UTC.
  package let expiresAtSeconds: Int64
  /// Whether another credential replaced this one. If not, it was removed.
  package let isReplaced: Bool
  /// Whether a node has had this path, so that clients need a revocation. True for a process with unknown services.
  package let needsRevocation: Bool

  package init(
    path: TreePath, kind: VerifiedCredential.PrincipalKind, keyID: Digest32, serial: UInt64, removed: Int64,
    expires: Int64,
    isReplaced: Bool, needsRevocation: Bool? = nil
  ) {
    self.path = path
    self.kind = kind
    self.keyID = keyID
    self.serial = serial
    self.removedAtNanoseconds = removed
    self.expiresAtSeconds = expires
    self.isReplaced = isReplaced
    self.needsRevocation = needsRevocation ?? (kind == .process)
  }

  /// - Parameter verifier: the domain's verifier. A credential that fails verification is treated as never expiring.
  package init(_ file: CredentialFile, removed: Int64, isReplaced: Bool, verifier: ChainVerifier) {
    let credential = try? file.verifyAsOfIssue(with: verifier).credential
    self.init(
      path: file.claims.domainPath.path, kind: credential?.kind ?? (file.claims.services.isEmpty ? .user : .process),
      keyID: file.claims.keyID, serial: file.claims.serial, removed: removed,
      expires: credential.map { Int64(min(max($0.notAfter.timeIntervalSince1970, 0), 1e15)) } ?? .max,
      isReplaced: isReplaced, needsRevocation: credential?.kind != .user && file.claims.namesNodeService)
  }

  /// Combines two former credentials of one path: the one that was removed later, with the higher serial and the later
  /// expiry of the two.
  func merged(with other: FormerCredential) -> FormerCredential {
    let later = (self.removedAtNanoseconds, self.serial) < (other.removedAtNanoseconds, other.serial) ? other : self
    return FormerCredential(
      path: later.path, kind: later.kind, keyID: later.keyID, serial: max(self.serial, other.serial),
      removed: later.removedAtNanoseconds, expires: max(self.expiresAtSeconds, other.expiresAtSeconds),
      isReplaced: later.isReplaced, needsRevocation: self.needsRevocation || other.needsRevocation)
  }

  private static let label = "blocktree/former-credential"
  /// The largest size of `bytes`.
  static let byteCountMax = TreePath.byteCountMax + 256

  /// `CanonicalWriter`'s encoding, version 1, of: path, kind (0 for a user, 1 for a process), key id, serial, time of
  /// removal, expiry, whether it was replaced; and ``needsRevocation``, only if the kind suggests the opposite.
  package var bytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(bytes: self.path.bytes)
    writer.write(self.kind == .process ? 1 as UInt8 : 0)
    writer.write(self.keyID)
    writer.write(self.serial)
    writer.write(UInt64(bitPattern: self.removedAtNanoseconds))
    writer.write(UInt64(bitPattern: self.expiresAtSeconds))
    writer.write(self.isReplaced ? 1 as UInt8 : 0)
    if self.needsRevocation != (self.kind == .process) { writer.write(self.needsRevocation ? 1 as UInt8 : 0) }
    return writer.bytes
  }

  /// Decodes `bytes`.
  package init(bytes: [UInt8]) throws(TrustError) {
    var reader = try CanonicalReader(bytes, label: Self.label)
    guard let path = try? TreePath(parsing: try reader.bytes(countMax: TreePath.byteCountMax)) else {
      throw .malformed
    }
    let kind: VerifiedCredential.PrincipalKind = try reader.flag() ? .process : .user
    let keyID = try reader.digest()
    let serial: UInt64 = try reader.integer()
    let removed = Int64(bitPattern: try reader.integer(UInt64.self))
    let expires = Int64(bitPattern: try reader.integer(UInt64.self))
    let isReplaced = try reader.flag()
    var needsRevocation: Bool = kind == .process
    if !reader.isAtEnd {
      needsRevocation.toggle()
      guard try reader.flag() == needsRevocation else { throw .malformed }
    }
    try reader.requireAtEnd()
    self.init(
      path: path, kind: kind, keyID: keyID, serial: serial, removed: removed, expires: expires, isReplaced: isReplaced,
      needsRevocation: needsRevocation)
  }
}

/// A bounded set of former credentials.
///
/// When the set is full, it drops some credentials and raises the minimum serial of the root directory: no credential
/// issued earlier can be added any more, at any path. Those in the tree stay valid. So a former credential is kept as
/// long as its file exists, as in a restored store. Otherwise the file would be valid again.
///
/// A directory also gets a minimum serial when another cluster takes it over, because the new cluster does not know the
/// credentials that the old one removed.
package struct FormerCredentials: Hashable, Sendable {
  /// The most former credentials that a cluster remembers, besides those whose files still exist.
  package static let countMax = 8_192
  /// The most former credentials in a list next to a store. It keeps those that the cluster has dropped, because their
  /// files exist again when an old backup is restored.
  package static let listCountMax = 1 << 16
  /// When the set is full, this many more than necessary are dropped, so that it does not fill up again at once.
  private static let extraEvictionCount = 256

  /// The lowest serial that a new credential below a directory may have. Credentials that are already in the tree stay
  /// valid.
  package struct DirectoryMinimumNewSerial: Hashable, Sendable {
    package let directory: TreePath
    package let serial: UInt64

    package init(directory: TreePath, serial: UInt64) {
      self.directory = directory
      self.serial = serial
    }

    /// Whether the other minimum serial is for the same directory, and not higher.
    func covers(_ other: DirectoryMinimumNewSerial) -> Bool {
      self.directory == other.directory && self.serial >= other.serial
    }

    private static let label = "blocktree/credential-floor"

    /// `CanonicalWriter`'s encoding, version 1, of: directory, serial.
    package var bytes: [UInt8] {
      var writer = CanonicalWriter(label: Self.label)
      writer.write(bytes: self.directory.bytes)
      writer.write(self.serial)
      return writer.bytes
    }

    package init(bytes: [UInt8]) throws(TrustError) {
      var reader = try CanonicalReader(bytes, label: Self.label)
      guard let directory = try? TreePath(parsing: try reader.bytes(countMax: TreePath.byteCountMax)) else {
        throw .malformed
      }
      let serial: UInt64 = try reader.integer()
      try reader.requireAtEnd()
      self.init(directory: directory, serial: serial)
    }
  }

  private var credentials: [TreePath: FormerCredential] = [:]
  private var minimumNewSerialByDirectory: [TreePath: UInt64] = [:]
  /// The latest revocation of each former credential that has one.
  package private(set) var revocations: [TreePath: StoredRevocation] = [:]

  package init() {}

  package var isEmpty: Bool { self.credentials.isEmpty && self.minimumNewSerialByDirectory.isEmpty }

  /// All former credentials, sorted by path.
  package var all: [FormerCredential] { self.credentials.sorted { $0.key < $1.key }.map(\.value) }
  package var minimumNewSerials: [DirectoryMinimumNewSerial] {
    self.minimumNewSerialByDirectory.sorted { $0.key < $1.key }.map {
      DirectoryMinimumNewSerial(directory: $0.key, serial: $0.value)
    }
  }

  package subscript(path: TreePath) -> FormerCredential? { self.credentials[path] }

  package mutating func note(_ former: FormerCredential) {
    self.credentials[former.path] = self.credentials[former.path].map { $0.merged(with: former) } ?? former
  }

  package mutating func note(_ floor: DirectoryMinimumNewSerial) {
    self.minimumNewSerialByDirectory[floor.directory] = max(
      self.minimumNewSerialByDirectory[floor.directory] ?? 0, floor.serial)
  }

  /// Ignores a revocation that reaches beyond the former credential at its path.
  package mutating func note(_ revocation: StoredRevocation) {
    guard let former = self.credentials[revocation.path], revocation.serial <= former.serial,
      revocation.serial >= self.revocations[revocation.path]?.serial ?? 0
    else { return }
    self.revocations[revocation.path] = revocation
  }

  package mutating func merge(_ other: FormerCredentials) {
    for former in other.credentials.values { self.note(former) }
    for revocation in other.revocations.values { self.note(revocation) }
    for floor in other.minimumNewSerials { self.note(floor) }
  }

  package mutating func forget(_ path: TreePath) {
    self.credentials[path] = nil
    self.revocations[path] = nil
  }

  /// The paths of credentials that were removed before a restore, and that the restored cluster accepts again.
  ///
  /// - Parameters:
  ///   - milliseconds: the time of the restore's warrant.
  ///   - validSerial: the serial of the cluster's valid credential at a path.
  package func readmitted(at milliseconds: UInt64, validSerial: (TreePath) -> UInt64?) -> [TreePath] {
    var paths: [TreePath] = []
    for former in self.credentials.values where UInt64(clamping: former.removedAtNanoseconds / 1_000_000) < milliseconds
    {
      if let serial = validSerial(former.path), serial <= former.serial { paths.append(former.path) }
    }
    return paths.sorted()
  }

  /// Whether this credential, or a later one at its path, was removed or replaced.
  package func contains(_ claims: CredentialClaims) -> Bool {
    self.credentials[claims.domainPath.path].map { claims.serial <= $0.serial } ?? false
  }

  /// The highest serial that is refused for a new credential at a path; nil if any serial is accepted.
  package func highestRefusedSerial(at path: TreePath) -> UInt64? {
    var refused = self.credentials[path]?.serial
    if self.minimumNewSerialByDirectory.isEmpty { return refused }
    var directory = path.parent
    while let next = directory {
      if let serial = self.minimumNewSerialByDirectory[next], serial > 0 { refused = max(refused ?? 0, serial - 1) }
      directory = next.parent
    }
    return refused
  }

  /// Makes room for `count` more credentials.
  ///
  /// - Parameters:
  ///   - time: seconds since 1970 UTC.
  ///   - limit: the most credentials to keep.
  ///   - hasFile: whether a former credential's file still exists, so that the credential must not be dropped.
  /// - Returns: the paths of the dropped credentials, and the new minimum serial of the root directory if it was raised
  ///   for them.
  package mutating func evictToMakeRoom(
    for count: Int, at time: Int64, limit: Int = countMax, hasFile: (FormerCredential) -> Bool = { _ in false }
  ) -> (forgotten: [TreePath], floor: DirectoryMinimumNewSerial?) {
    guard count > 0, self.credentials.count + count > limit else { return ([], nil) }
    // Drop expired credentials of processes first, then their other credentials, and those of people last. Among
    // equals, drop the earliest issued, because they raise the minimum serial least.
    func evictionRank(_ former: FormerCredential) -> Int {
      former.kind == .user ? 2 : former.expiresAtSeconds < time ? 0 : 1
    }
    let order = self.credentials.values.filter { !hasFile($0) }.sorted {
      (evictionRank($0), $0.serial, $0.path) < (evictionRank($1), $1.serial, $1.path)
    }
    let forgotten = order.prefix(self.credentials.count + count - limit + Self.extraEvictionCount)
    var floor: DirectoryMinimumNewSerial?
    for former in forgotten {
      self.forget(former.path)
      guard former.expiresAtSeconds >= time, former.serial < .max else { continue }
      floor = DirectoryMinimumNewSerial(directory: .root, serial: max(floor?.serial ?? 0, former.serial + 1))
    }
    if let raised = floor {
      self.note(raised)
      floor = DirectoryMinimumNewSerial(
        directory: .root, serial: self.minimumNewSerialByDirectory[.root] ?? raised.serial)
    }
    return (forgotten.map(\.path), floor)
  }
}

extension FormerCredentials {
  private static let encodingLabel = "blocktree/former-credentials"
  private static let minimumSerialsMax = 1 << 16

  /// `CanonicalWriter`'s encoding, version 1, of: the former credentials, by path; the minimum serials, by
  /// directory; and the revocations, by path, if there are any.
  package var fileBytes: [UInt8] {
    var writer = CanonicalWriter(label: Self.encodingLabel)
    let (all, floors) = (self.all, self.minimumNewSerials)
    writer.write(count: all.count)
    for former in all { writer.write(bytes: former.bytes) }
    writer.write(count: floors.count)
    for floor in floors { writer.write(bytes: floor.bytes) }
    if self.revocations.isEmpty { return writer.bytes }
    writer.write(count: self.revocations.count)
    for revocation in all.compactMap({ self.revocations[$0.path] }) { writer.write(bytes: revocation.bytes) }
    return writer.bytes
  }

  /// Decodes `bytes`.
  package init(bytes: [UInt8]) throws(TrustError) {
    self.init()
    var reader = try CanonicalReader(bytes, label: Self.encodingLabel)
    for _ in 0..<(try reader.count(max: 2 * Self.listCountMax)) {
      self.note(try FormerCredential(bytes: try reader.bytes(countMax: FormerCredential.byteCountMax)))
    }
    for _ in 0..<(try reader.count(max: Self.minimumSerialsMax)) {
      self.note(try DirectoryMinimumNewSerial(bytes: try reader.bytes(countMax: FormerCredential.byteCountMax)))
    }
    if reader.isAtEnd { return }
    for _ in 0..<(try reader.count(max: 2 * Self.listCountMax)) {
      self.note(try StoredRevocation(bytes: try reader.bytes(countMax: StoredRevocation.byteCountMax)))
    }
    try reader.requireAtEnd()
  }

  /// The largest size of `fileBytes`.
  package static let byteCountMax = (2 * listCountMax + minimumSerialsMax) * (FormerCredential.byteCountMax + 8)
}
