// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import Inodes
private import Support
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// A store of backups that share their common data. Each backup can be restored separately.
///
/// The file of a backup is written last, so a backup exists completely or not at all. The next backup reuses the data
/// of an interrupted one. Changes require the store's lock. See the article "Backups".
package struct BackupStore: Sendable {
  package let location: any BackupLocation
  let notes: BackupDamageNotes

  /// A backup in the store.
  package struct BackupEntry: Sendable {
    package let id: String
    /// The backup, or the reason why its file cannot be read.
    package let backup: Result<StoredBackup, BlocktreeError>
  }

  /// The result of making a backup.
  package struct AddedBackup: Sendable {
    package let id: String
    package let summary: BackupSummary
    /// Size of the pieces that the store did not have before this backup, at most the size of the backup's items.
    package let newByteCount: UInt64
    /// Size of the sectors and tree nodes that the node has read; nil if the backup does not say.
    package fileprivate(set) var readByteCount: UInt64?
    /// The ids of other backups with known damage that this one could not repair.
    package fileprivate(set) var damagedBackups: [String] = []

    /// - Parameter writtenByteCount: includes the lengths of items and the lists of pieces, unlike the summary.
    package init(id: String, summary: BackupSummary, writtenByteCount: UInt64) {
      self.id = id
      self.summary = summary
      self.newByteCount = min(writtenByteCount, summary.itemByteCount)
    }
  }

  private static let formatPrefix: String = "blocktree backups "
  private static let formatNumber: UInt = 1
  private static let suffix = ".backup"
  /// About this many names of pieces are in memory while backups are checked or removed.
  package static let piecesPerPassMax: Int = 1 << 19

  private init(_ place: any BackupLocation, observer: BackupDamageNotes.Observer? = nil) {
    (self.location, self.notes) = (place, BackupDamageNotes(at: place, observer: observer))
  }

  // MARK: The location

  /// Opens the existing store at a location.
  package static func open(_ place: any BackupLocation, observer: BackupDamageNotes.Observer? = nil) async throws
    -> BackupStore
  {
    guard try await Self.openIfPresent(place) != nil else {
      throw BlocktreeError(
        code: .notFound, reason: .noBackups,
        message: "There are no backups at \(place.storePath); is its disk there?",
        metadata: ["place": place.storePath])
    }
    return BackupStore(place, observer: observer)
  }

  /// Opens the store at a location, or creates one if the location is empty.
  package static func openOrCreate(at place: any BackupLocation) async throws -> BackupStore {
    if let store = try await Self.openIfPresent(place) { return store }
    guard try await place.list("")?.allSatisfy({ KnownNames.name($0, is: .systemData) }) ?? true else {
      // Another program may have just created the store.
      if let store = try await Self.openIfPresent(place) { return store }
      throw BlocktreeError(
        code: .failedPrecondition, reason: .noBackups,
        message: "\(place.storePath) has other files than backups; choose an empty folder.",
        metadata: ["place": place.storePath])
    }
    let text = """
      \(Self.formatPrefix)\(Self.formatNumber)

      Each file *\(Self.suffix) here is a backup of a Blocktree domain, or of a directory with nodes of its own.
      What they hold is in the folder "\(StoredBackup.piecesFolder)": keep all of it together. To restore one:

          btnode restore --dir DIR --backup FILE\(Self.suffix) --root-key -

      That asks for the domain's recovery code. If you have the root key in a file, name it instead of "-".

      """
    // Another program may be creating the store as well. Only one marker must exist, because it is what they lock.
    try await place.writeIfMissing(Array(text.utf8), to: StoredBackup.markerFileName)
    try await place.makeWritesDurable()
    return BackupStore(place)
  }

  /// Nil if the location has no store.
  package static func openIfPresent(_ place: any BackupLocation) async throws -> BackupStore? {
    if try await place.asFile() != nil {
      throw BlocktreeError(
        code: .failedPrecondition, reason: .noBackups,
        message: "\(place.storePath) is a file; name the folder of the backups.", metadata: ["place": place.storePath])
    }
    guard let mark = try await place.readWhole(StoredBackup.markerFileName, limit: 1 << 16) else { return nil }
    // Any other text is damage, and harmless: each backup has its own version and checksums.
    let line: String = String(decoding: mark.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    if line.hasPrefix(Self.formatPrefix), let number = UInt(line.dropFirst(Self.formatPrefix.count)),
      number > Self.formatNumber
    {
      throw BlocktreeError.backupDamaged("\(place.storePath)/\(StoredBackup.markerFileName)", .newerFormat, at: 0)
    }
    return BackupStore(place)
  }

  /// Runs `body` under the store's lock. Fails at once if another program has the lock.
  package func withLock<Result: Sendable>(_ body: @escaping @Sendable () async throws -> Result) async throws -> Result
  {
    try await self.location.withLock(on: StoredBackup.markerFileName, isShared: false, body)
  }

  /// Like ``withLock(_:)``, but also works if the location can only be read. Then `body` must not change the store.
  package func withLockEvenIfReadOnly<Result: Sendable>(
    _ body: @escaping @Sendable (_ isReadOnly: Bool) async throws -> Result
  ) async throws -> Result {
    do {
      return try await self.withLock { try await body(false) }
    } catch let error as BlocktreeError where error.isWriteProtection {
      // The refusal can also come from `body`, if only the folders are protected.
      return try await self.location.withLock(on: StoredBackup.markerFileName, isShared: true) { try await body(true) }
    }
  }

  // MARK: Backups

  /// All backups, oldest first.
  ///
  /// - Parameter isTolerated: whether an error only marks one backup as unreadable, instead of being thrown.
  package func listBackups(
    tolerating isTolerated: (BlocktreeError) -> Bool = { $0.isBackupDamage }
  ) async throws -> [BackupEntry] {
    var entries: [BackupEntry] = []
    for name in try await self.location.list("") ?? [] where name.hasSuffix(Self.suffix) {
      if KnownNames.name(name, is: .systemData) { continue }
      let id = String(name.dropLast(Self.suffix.count))
      do {
        // Skip a backup that was removed since the names were read.
        guard let backup = try await self.backup(id) else { continue }
        entries.append(BackupEntry(id: id, backup: .success(backup)))
      } catch let error as BlocktreeError where isTolerated(error) {
        if await ForeignFiles.isForeign(name, at: self.location) { continue }
        entries.append(BackupEntry(id: id, backup: .failure(error)))
      }
    }
    let now = Timestamp.now
    return entries.sorted {
      (Self.sortKey(of: $0.nanoseconds, now: now), $0.id) < (Self.sortKey(of: $1.nanoseconds, now: now), $1.id)
    }
  }

  /// The sort key of a backup's time. A time more than an hour in the future comes from a wrong clock, and sorts first,
  /// so that the last backup is the newest.
  package static func sortKey(of nanoseconds: Int64, now: Timestamp) -> Int64 {
    Timestamp(nanoseconds: nanoseconds).seconds > now.seconds + 3_600 ? .min : nanoseconds
  }

  /// The backup with this id; nil if it does not exist.
  package func backup(_ id: String) async throws -> StoredBackup? {
    guard !id.utf8.contains(UInt8(ascii: "/")) else { return nil }
    let bytes = try await self.location.readWhole(id + Self.suffix, limit: StoredBackup.descriptionFileByteCountMax)
    return try bytes.map { try StoredBackup($0, path: "\(self.location.storePath)/\(id)\(Self.suffix)") }
  }

  /// Adds a backup of the current state of a cluster. Call this inside ``withLock(_:)``.
  ///
  /// ``ClusterClient/backup(toFile:progress:)`` says when recent changes may be missing.
  ///
  /// - Parameters:
  ///   - suspects: names of pieces that may be damaged, although the store has no note of it.
  ///   - progress: called with the number of bytes of the backup that were processed. Must not block.
  package func add(
    _ cluster: ClusterClient, suspects: [String] = [], progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> AddedBackup {
    try await BackupHealing(self, suspects: suspects).prepare()
    var counts: (processed: UInt64, written: UInt64) = (0, 0)
    let backup: StoredBackup = try await self.receive(from: cluster, &counts, progress)
    // Write the backup's file only after all its pieces are durable.
    try await self.location.makeWritesDurable()
    let id = try await self.unusedID(backup.summary)
    try await self.location.write(try backup.encodedDescription(), to: id + Self.suffix)
    try await self.location.makeWritesDurable()
    var added = AddedBackup(id: id, summary: backup.summary, writtenByteCount: counts.written)
    if backup.trailer.hasReadByteCount { added.readByteCount = backup.trailer.readByteCount }
    added.damagedBackups = try await BackupHealing(self).finish()
    return added
  }

  /// Stores the pieces of a backup, and adds their bytes to `counts`. After an interruption, it starts again with a new
  /// snapshot, and reuses the stored pieces.
  private func receive(
    from cluster: ClusterClient, _ counts: inout (processed: UInt64, written: UInt64),
    _ progress: (@Sendable (UInt64) -> Void)?
  ) async throws -> StoredBackup {
    var restarts: BackupRestarts = BackupRestarts()
    while true {
      let former: UInt64 = counts.processed
      let sink: BackupSink = BackupSink(self) { progress?(former + $0) }
      var backup: StoredBackup?
      do { backup = try await cluster.backup(to: sink) } catch {
        // Keep the last batch for the next attempt, which writes it again if this fails.
        try? await self.location.makeWritesDurable()
        let hasBegun: Bool = await sink.byteCount > 0
        restarts.noteStored(byteCount: await sink.newByteCount)
        guard let failure = error as? BlocktreeError,
          restarts.allowsRestart(after: failure, hasBegun: hasBegun, now: .now)
        else { throw error }
      }
      counts.processed += await sink.byteCount
      counts.written += await sink.newByteCount
      if let backup { return backup }
    }
  }

  /// Refuses a location that the cluster itself stores: the backups would be lost together with it, and each backup
  /// would contain the earlier ones.
  package static func requireOtherCluster(_ place: any BackupLocation, isOutside domain: String, generation: UInt64)
    async throws
  {
    guard let (ownDomain, ownGeneration) = try await place.storingCluster(), ownDomain == domain,
      ownGeneration == generation
    else { return }
    throw BlocktreeError(
      code: .failedPrecondition, reason: .noBackups,
      message: "\(place.storePath) is stored by the same cluster, and the backup would be lost with it.",
      metadata: ["place": place.storePath])
  }

  private func unusedID(_ summary: BackupSummary) async throws -> String {
    // Some disks do not accept colons in names.
    let time = "\(Timestamp(nanoseconds: summary.nanoseconds))".prefix(19).map { $0 == ":" ? "-" : $0 }
    let taken = Set(try await self.location.list("") ?? [])
    let first = String(time) + "Z"
    return (1...).lazy.map { $0 == 1 ? first : "\(first)-\($0)" }.first { !taken.contains($0 + Self.suffix) } ?? first
  }

  // MARK: Pieces

  /// The paths of the folders with pieces. Their names are two hexadecimal digits.
  private func pieceFolders() async throws -> [String] {
    let names = try await self.location.list(StoredBackup.piecesFolder) ?? []
    return names.filter { $0.utf8.count == 2 && $0.allSatisfy(\.isHexDigit) }
      .map { "\(StoredBackup.piecesFolder)/\($0)" }
  }

  /// Divides the pieces by the first byte of their digests, into passes of about `pieceCountMax`.
  private func passes(pieceCountMax: Int) async throws -> [Range<Int>] {
    // Digests are spread evenly, so one folder tells the size of all.
    var countPerFolder = 1
    if let folder = try await self.pieceFolders().first {
      countPerFolder = max(try await self.location.list(folder)?.count ?? 0, 1)
    }
    let width = min(max(pieceCountMax / countPerFolder, 1), 256)
    return stride(from: 0, to: 256, by: width).map { $0..<$0 + width }
  }

  /// Writes a backup to one complete file, like ``ClusterClient/backup(toFile:progress:)``.
  ///
  /// - Parameter path: must not exist; `-` for standard output.
  package func export(_ backup: StoredBackup, toFile path: String) async throws -> BackupSummary {
    let file = try await AsyncBackupFileWriter(path)
    do {
      try await file.writeReturningTotalBytes(.with { $0.header = backup.header })
      let verified = try await self.readItems(backup) { items in
        for item in items {
          var rest = item[...]
          while !rest.isEmpty {
            let part = rest.prefix(BackupItemValidator.responseByteCountMax)
            let isFirst = part.startIndex == item.startIndex
            rest = rest.dropFirst(part.count)
            try await file.writeReturningTotalBytes(
              .with {
                if isFirst { $0.itemByteCounts = [UInt32(clamping: item.count)] }
                $0.items = Data(part)
              })
          }
        }
      }
      try await file.writeReturningTotalBytes(.with { $0.trailer = verified.trailer })
      return try await file.finish()
    } catch {
      await file.discard()
      throw error
    }
  }

  /// Reads a backup from start to end, and verifies all of it.
  ///
  /// - Returns: the backup. With `addsItemDigest`, it always has the digest of its whole items.
  package func readItems(
    _ backup: StoredBackup, addsItemDigest: Bool = true, _ body: (_ items: [[UInt8]]) async throws -> Void
  ) async throws -> StoredBackup {
    var reading = StoredBackupReader(backup, addsItemDigest: addsItemDigest)
    do {
      while let piece = try reading.pieceToRead() {
        let items = try reading.receivePieceReturningItems(try await self.readVerifiedBytes(piece))
        if !items.isEmpty { try await body(items) }
      }
    } catch let fault as BackupFault {
      throw BlocktreeError.backupDamaged(self.location.storePath, fault, at: 0)
    }
    return try StoredBackup(backup.header, backup.listPieces, reading.itemValidator.trailer ?? backup.trailer)
  }

  /// Reads a piece, and records its damage, if any.
  func readVerifiedBytes(_ piece: BackupPiece) async throws -> [UInt8] {
    do {
      let file: String = StoredBackup.relativePath(of: piece)
      let bytes: [UInt8]? = try await self.location.readWhole(file, limit: BackupPiece.byteCountMax)
      if let bytes, piece.matches(bytes) { return bytes }
      throw BlocktreeError.backupDamaged(self.path(of: piece), bytes == nil ? .truncated : .checksumWrong, at: 0)
    } catch let error as BlocktreeError where error.isBackupDamage {
      await self.notes.record(piece.digest)
      throw error
    }
  }

  /// The first bytes of a piece, which may be damaged; nil if the piece is missing.
  func readUnverifiedStart(of piece: BackupPiece, count: Int) async throws -> [UInt8]? {
    try await self.location.read(StoredBackup.relativePath(of: piece), at: 0, count: count)
  }

  /// Whether each piece of a backup has its last byte. Does not verify the data.
  package func hasAllPieces(of backup: StoredBackup) async -> Bool {
    for list in backup.listPieces {
      guard let pieces = try? await self.pieces(in: list) else { return false }
      for piece in pieces {
        let path: String = StoredBackup.relativePath(of: piece)
        guard (try? await self.location.read(path, at: .init(clamping: piece.byteCount - 1), count: 1))?.count == 1
        else { return false }
      }
    }
    return true
  }

  /// The path of a piece, for messages.
  func path(of piece: BackupPiece) -> String { "\(self.location.storePath)/\(StoredBackup.relativePath(of: piece))" }

  /// The pieces that a list names.
  func pieces(in list: BackupPiece) async throws -> [BackupPiece] {
    let bytes = try await self.readVerifiedBytes(list)
    do throws(BackupFault) { return try BackupPieceListBuilder.pieces(bytes) } catch {
      throw BlocktreeError.backupDamaged(self.path(of: list), error, at: 0)
    }
  }

  // MARK: Removing

  /// The result of a removal.
  package struct RemovalResult: Sendable {
    package var pieceCount = 0
    /// Remaining backups with damaged lists, so that their pieces are unknown. If there are any, no piece is removed.
    package var obstacles: [String] = []

    package init() {}
  }

  /// Removes backups, and then the pieces that no other backup needs. Call this inside ``withLock(_:)``.
  package func remove(_ ids: [String], piecesPerPassMax: Int = Self.piecesPerPassMax) async throws -> RemovalResult {
    for id in ids { try await self.location.remove(id + Self.suffix) }
    // Make the removals durable first: after a power loss, a removed backup could reappear without its pieces.
    try await self.location.makeWritesDurable()
    var removal = RemovalResult()
    let (backups, folders) = (try await self.listBackups(), try await self.pieceFolders())
    for pass in try await self.passes(pieceCountMax: piecesPerPassMax) {
      let needed = try await self.neededPieces(of: backups, in: pass, obstacles: &removal.obstacles)
      if !removal.obstacles.isEmpty { return removal }
      for folder in folders where Int(folder.suffix(2), radix: 16).map(pass.contains) == true {
        try await self.location.removePartialFiles(in: folder)
        for name in try await self.location.list(folder) ?? [] {
          guard let digest = Digest32(hexadecimal: name), digest.isIn(pass), !needed.contains(digest) else { continue }
          try await self.location.remove("\(folder)/\(name)")
          removal.pieceCount += 1
        }
      }
    }
    try await self.location.removePartialFiles(in: "")
    try await self.location.makeWritesDurable()
    return removal
  }

  /// The lists of these backups, and those of their pieces that belong to a pass.
  private func neededPieces(
    of backups: [BackupEntry], in pass: Range<Int>, obstacles: inout [String]
  ) async throws -> Set<Digest32> {
    var needed: Set<Digest32> = []
    var readLists: Set<BackupPiece> = []
    for entry in backups {
      do {
        for list in try entry.backup.get().listPieces where !readLists.contains(list) {
          for piece in try await self.pieces(in: list) where piece.digest.isIn(pass) { needed.insert(piece.digest) }
          needed.insert(list.digest)
          readLists.insert(list)
        }
      } catch let error as BlocktreeError where error.isBackupDamage {
        obstacles.append(entry.id)
      }
    }
    return needed
  }

  // MARK: Damage

  /// The damage found in all backups.
  package struct Damage: Sendable {
    /// Backups that are incomplete, and cannot be restored.
    package var backups: [String] = []
    /// Pieces that are damaged or missing.
    package var pieces: [String] = []
  }

  /// Reads each piece of each backup once, and moves damaged ones away. If the cluster still has their data, the next
  /// backup writes them again, which repairs all backups that need them. Call this inside ``withLock(_:)``.
  ///
  /// - Parameters:
  ///   - isReadOnly: whether to leave damaged pieces in place.
  ///   - verified: a backup that the caller has just read completely. Its data is not read again.
  package func checkAndQuarantine(
    isReadOnly: Bool = false, except verified: StoredBackup? = nil, piecesPerPassMax: Int = Self.piecesPerPassMax,
    progress: (any WorkProgress)? = nil
  ) async throws -> Damage {
    var damage = Damage()
    func check(_ piece: BackupPiece) async throws -> Bool {
      let isSound = try await isReadOnly ? self.isIntact(piece) : self.verifyOrQuarantine(piece)
      progress?.add(UInt64(piece.byteCount))
      if isSound { return true }
      damage.pieces.append(StoredBackup.relativePath(of: piece))
      await self.notes.record(piece.digest)
      return false
    }
    let backups = try await self.listBackups()
    var lists: Set<BackupPiece> = []
    for case .success(let backup) in backups.map(\.backup) { lists.formUnion(backup.listPieces) }
    let verifiedLists: [BackupPiece] = verified?.listPieces ?? []
    let passes: [Range<Int>] = try await self.passes(pieceCountMax: piecesPerPassMax)
    lists.subtract(verifiedLists)
    if let progress, !lists.isEmpty {
      var total: Int = lists.reduce(0) { $0 + $1.byteCount }
      for pass in passes {
        total += try await self.pieces(inIntactOf: Array(lists), pass)
          .subtracting(self.pieces(inIntactOf: verifiedLists, pass)).reduce(0) { $0 + $1.byteCount }
      }
      progress.begin("checking the other data", total: UInt64(total))
    }
    for list in lists where try await !check(list) { lists.remove(list) }
    var wholeLists = lists.union(verifiedLists)
    for pass in passes where !lists.isEmpty {
      var known: [Digest32: Bool] = [:]
      for piece in try await self.pieces(inIntactOf: verifiedLists, pass) { known[piece.digest] = true }
      for list in lists {
        let pieces: [BackupPiece]
        do { pieces = try await self.pieces(in: list) } catch let error as BlocktreeError
          where error.reason == .backupDamaged
        {
          // The digest matches, so the list was already invalid when it was written.
          damage.pieces.append(StoredBackup.relativePath(of: list))
          lists.remove(list)
          wholeLists.remove(list)
          continue
        }
        for piece in pieces where piece.digest.isIn(pass) {
          if known[piece.digest] == nil { known[piece.digest] = try await check(piece) }
          if known[piece.digest] == false { wholeLists.remove(list) }
        }
      }
    }
    damage.pieces.sort()
    damage.backups = backups.filter { (try? $0.backup.get())?.listPieces.allSatisfy(wholeLists.contains) != true }
      .map(\.id)
    return damage
  }

  /// The pieces of a pass that these lists name. Leaves out damaged lists.
  private func pieces(inIntactOf lists: [BackupPiece], _ pass: Range<Int>) async throws -> Set<BackupPiece> {
    var pieces: Set<BackupPiece> = []
    for list in lists {
      do {
        pieces.formUnion(try await self.pieces(in: list).filter { $0.digest.isIn(pass) })
      } catch let error as BlocktreeError where error.isBackupDamage {}
    }
    return pieces
  }

  private func isIntact(_ piece: BackupPiece) async throws -> Bool {
    do {
      _ = try await self.readVerifiedBytes(piece)
      return true
    } catch let error as BlocktreeError where error.isBackupDamage {
      return false
    }
  }

  /// Returns whether a piece is complete and unchanged. Moves a damaged piece away. Throws if the location itself
  /// cannot be read, for example because its disk is not connected: that is not damage.
  func verifyOrQuarantine(_ piece: BackupPiece) async throws -> Bool {
    try await self.verifyOrQuarantine(piece.digest) == piece.byteCount
  }

  /// Returns the size of the piece with this digest; nil if it is missing, or was damaged and is moved away now.
  func verifyOrQuarantine(_ digest: Digest32) async throws -> Int? {
    let file: String = StoredBackup.relativePath(of: digest)
    do {
      guard let bytes = try await self.location.readWhole(file, limit: BackupPiece.byteCountMax) else { return nil }
      if Digest32(sha256: bytes) == digest { return bytes.count }
    } catch let error as BlocktreeError where error.isBackupDamage {
      // The file is too large, or its disk or domain cannot read it.
    }
    // Record first: the move can fail on a full disk, and does if the whole disk has failed.
    await self.notes.record(digest)
    try await self.location.setAside(file, as: StoredBackup.quarantinePath(of: digest))
    return nil
  }
}

extension BlocktreeError {
  /// Whether a location refuses access: a domain by its permissions, or a local disk with EPERM, EACCES or EROFS.
  package var isWriteProtection: Bool {
    self.reason == .permissionDenied || self.reason == .localFile && ["1", "13", "30"].contains(self.metadata["errno"])
  }
}

extension BackupStore.BackupEntry {
  /// An unreadable backup has no time, and counts as the oldest.
  fileprivate var nanoseconds: Int64 { (try? self.backup.get())?.summary.nanoseconds ?? .min }
}

extension Digest32 {
  fileprivate func isIn(_ pass: Range<Int>) -> Bool { pass.contains(self.withUnsafeBytes { Int($0[0]) }) }

  /// Nil unless the text has 64 hexadecimal digits.
  init?(hexadecimal text: String) {
    let digits = Array(text.utf8)
    guard digits.count == 2 * Digest32.byteCount else { return nil }
    var bytes: [UInt8] = []
    for index in stride(from: 0, to: digits.count, by: 2) {
      guard let byte = UInt8(String(decoding: digits[index...index + 1], as: UTF8.self), radix: 16) else { return nil }
      bytes.append(byte)
    }
    self.init(bytes: bytes)
  }
}
