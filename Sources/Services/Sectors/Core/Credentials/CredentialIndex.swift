// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Inodes
internal import SectorStore
private import Support
package import Trust

/// A credential file and its position in the tree.
package typealias CredentialEntry = CredentialIndex.Entry

/// The credential files that a cluster uses to check its callers, by path: which credentials are valid, and which
/// services each process hosts.
///
/// The index is built from the store when the service starts, and updated with each commit. Its sources are the records
/// of credential files and, in the cluster of a delegated directory, copies of the files in that directory.
///
/// It also remembers former credentials. These are never valid again, even if their file reappears, for instance in a
/// restored store.
package final class CredentialIndex: Sendable {
  package struct Entry: Hashable, Sendable {
    package let fileID: FileID
    /// The directory that holds the credential file.
    package let directory: FileID?
    package let credential: CredentialFile
    package let device: DeviceClaim?
    let notAfter: Date
    let isPerson: Bool

    package init(fileID: FileID, directory: FileID?, credential: CredentialFile) {
      self.fileID = fileID
      self.directory = directory
      self.credential = credential
      self.device = credential.device
      self.notAfter = credential.notAfter
      self.isPerson = credential.isForPerson
    }

    package var path: TreePath { self.credential.claims.domainPath.path }

    /// The process that the credential file describes.
    package var process: KnownProcess {
      KnownProcess(
        path: self.path, services: self.credential.claims.services,
        addresses: self.credential.addresses?.addresses.addresses ?? [])
    }
  }

  private struct State {
    var byPath: [TreePath: Entry] = [:]
    var pathByFile: [FileID: TreePath] = [:]
    /// Copies of the credential files directly in a delegated home. The parent cluster stores these files and decides
    /// about them, so the copies take precedence at their paths.
    var copies: [TreePath: Entry] = [:]
    var pathByCopyKey: [String: TreePath] = [:]
    /// The paths of processes that host a service, by directory.
    var processes: [TreePath: Set<TreePath>] = [:]
    /// The number of processes with the service `sector`, by directory.
    var sectorHostCounts: [TreePath: Int] = [:]
    /// Whether the index is still being built from the store, while later log entries are noted already.
    var isLoading = true
    /// The log index of the last change or removal of each file. Without it, an older record from the store could
    /// restore a removed file. Needed only during loading: otherwise it would grow with each removed inode.
    var lastChangeIndexByFile: [FileID: LogIndex] = [:]
    var lastChangeIndexByCopyKey: [String: LogIndex] = [:]
    var damaged: [FileID] = []
    /// Whether only copies are valid, because the parent cluster has taken the directory back.
    var isRetired = false
    var former = FormerCredentials()
    var statements: StatementFacts = StatementFacts()
    /// Increases with each change of `former` or `statements`.
    var formerRevision: UInt64 = 0
    /// Increases with each change that may affect ``entry(_:)``.
    var revision: UInt64 = 0
    /// Certificates that callers have shown, and that end later than their stored ones.
    var renewals: [TreePath: VerifiedCredential] = [:]
    /// The root directory's `soleAuthority`. Lazy, because that record changes often and is rarely needed.
    var soleAuthority: (@Sendable () -> Digest32?)?

    func entry(_ path: TreePath) -> Entry? {
      guard let entry = self.copies[path] ?? self.byPath[path], !self.former.contains(entry.credential.claims) else {
        return nil
      }
      guard let device = entry.device else { return entry }
      // A device is valid only while its person is, and does not return with a person who is added again.
      guard let person = self.copies[device.person] ?? self.byPath[device.person], person.device == nil,
        device.belongs(to: person.credential.claims, formerSerial: self.former[device.person]?.serial)
      else { return nil }
      return entry
    }

    func lockedOutEntry(_ path: TreePath) -> Entry? {
      self.entry(path) == nil ? self.copies[path] ?? self.byPath[path] : nil
    }

    /// Applies a change that affects one path, and updates `processes` and `sectorHostCounts`.
    mutating func changeAndReindex(_ path: TreePath, _ body: (inout State) -> Void) {
      let old = self.entry(path)
      self.revision += 1
      body(&self)
      let new = self.entry(path)
      guard let directory = path.parent, old != new else { return }
      if new?.credential.claims.services.isEmpty ?? true {
        self.processes[directory]?.remove(path)
        if self.processes[directory]?.isEmpty == true { self.processes[directory] = nil }
      } else {
        self.processes[directory, default: []].insert(path)
      }
      let count = self.sectorHostCounts[directory, default: 0] + (new.isSectorHost ? 1 : 0) - (old.isSectorHost ? 1 : 0)
      self.sectorHostCounts[directory] = count > 0 ? count : nil
    }
  }

  private let state = Mutex(State())
  /// The directory that the cluster serves. If it is delegated, its credential files are copies.
  private let home: FileID
  private let now: @Sendable () -> Int64

  /// - Parameters:
  ///   - home: the directory that the cluster serves.
  ///   - now: nanoseconds since 1970 UTC. The index of a store that is not served needs no clock.
  package init(home: FileID = .rootDirectory, now: @escaping @Sendable () -> Int64 = { 0 }) {
    self.home = home
    self.now = now
  }

  /// Increases with each change that may affect which credentials are valid, and for what.
  package var revision: UInt64 { self.state.withLock { $0.revision } }

  /// The entry of the credential at a path; nil if the path has no credential, or only a former one.
  package func entry(_ path: TreePath) -> Entry? { self.state.withLock { $0.entry(path) } }

  /// All entries, by path.
  package var all: [Entry] {
    let entries = self.state.withLock { state in
      Set(state.byPath.keys).union(state.copies.keys).compactMap { state.entry($0) }
    }
    return entries.sorted { $0.path < $1.path }
  }

  /// The entries of nodes, by path.
  package var nodes: [Entry] {
    self.processDirectories.flatMap { self.processes(in: $0) }
      .filter { !$0.isPerson && $0.device == nil && $0.credential.claims.namesNodeService }.sorted { $0.path < $1.path }
  }

  /// The entries whose files exist although they are not valid, as after a restore. Sorted by path.
  package var lockedOut: [Entry] {
    self.state.withLock { state in
      Set(state.byPath.keys).union(state.copies.keys).sorted().compactMap { state.lockedOutEntry($0) }
    }
  }

  /// Whether a path has one of the entries in ``lockedOut``.
  package func isLockedOut(_ path: TreePath) -> Bool { self.state.withLock { $0.lockedOutEntry(path) != nil } }

  /// The credential in a file that is stored here, even if it is a former one.
  func credential(in file: FileID) -> CredentialFile? {
    self.state.withLock { state in
      guard let path = state.pathByFile[file], let entry = state.byPath[path], entry.fileID == file else { return nil }
      return entry.credential
    }
  }

  /// Processes directly in a directory that host at least one service, sorted by path.
  package func processes(in directory: TreePath) -> [Entry] {
    self.state.withLock { state in (state.processes[directory] ?? []).sorted().compactMap { state.entry($0) } }
  }

  /// The directories that contain processes, sorted.
  package var processDirectories: [TreePath] { self.state.withLock { $0.processes.keys.sorted() } }

  /// The directories that contain a process with the service `sector`: the home, and directories that are delegated or
  /// about to be.
  package var sectorHostDirectories: Set<TreePath> { self.state.withLock { Set($0.sectorHostCounts.keys) } }

  /// Call this when everything in the store was noted. Changes must come in the order of the log from now on.
  func finishLoading() {
    self.state.withLock { state in
      state.isLoading = false
      state.lastChangeIndexByFile = [:]
    }
  }

  /// Credential files that could not be read when the service started, and were not replaced or removed since. They
  /// make no credential valid.
  package var damaged: [FileID] { self.state.withLock { $0.damaged } }

  func noteDamage(of file: FileID) { self.state.withLock { $0.damaged.append(file) } }

  /// Whether the principal's credential file is in the tree with this key, and has not expired.
  package func confirms(_ credential: VerifiedCredential) -> Bool {
    guard let entry = self.entry(credential.path) else { return false }
    return entry.credential.claims.keyID == credential.keyID && credential.actsAs(entry.device)
      && !self.hasExpired(entry, shownBy: credential.authorityKeyIDs)
  }

  /// Whether a path has no access because a stored certificate has expired. Its entry stays for a renewal.
  ///
  /// A device ends with its person's stored certificate. Otherwise the caller may hold a renewed certificate, unless a
  /// retired authority could have signed it.
  ///
  /// - Parameter authorities: the key ids above the certificate that the caller has shown, the root's last.
  package func hasExpired(_ path: TreePath, shownBy authorities: [Digest32] = []) -> Bool {
    self.entry(path).map { self.hasExpired($0, shownBy: authorities) } ?? false
  }

  private func hasExpired(_ entry: Entry, shownBy authorities: [Digest32]) -> Bool {
    let now: Double = Double(self.now()) / 1e9
    if let device = entry.device, let person = self.entry(device.person), person.notAfter.timeIntervalSince1970 < now {
      return true
    }
    return entry.notAfter.timeIntervalSince1970 < now && self.isRetired(authorities)
  }

  /// The key id of the only valid authority; nil if the owner was never recovered.
  var soleAuthority: Digest32? { self.state.withLock({ $0.soleAuthority })?() }

  /// Whether a recovery of the owner has retired an authority.
  ///
  /// - Parameter authorities: its key id and those above it, the root's last.
  func isRetired(_ authorities: [Digest32]) -> Bool {
    guard let sole = self.soleAuthority else { return false }
    return authorities.count != 1 && !authorities.contains(sole)
  }

  /// - Parameter isInitial: whether the value comes from the store, and must not replace one from the log.
  func noteSoleAuthority(isInitial: Bool = false, _ read: @escaping @Sendable () -> Digest32?) {
    self.state.withLock { if !isInitial || $0.soleAuthority == nil { $0.soleAuthority = read } }
  }

  /// Keeps a caller's certificate for ``takeRenewals()`` if it ends later than the stored one.
  package func noteCertificate(_ credential: VerifiedCredential) {
    self.state.withLock { state in
      guard let entry = state.entry(credential.path), entry.credential.claims.keyID == credential.keyID,
        entry.notAfter < credential.notAfter
      else { return }
      state.renewals[credential.path] = credential
    }
  }

  /// Returns and forgets the noted certificates, sorted by path.
  package func takeRenewals() -> [VerifiedCredential] {
    self.state.withLock { exchange(&$0.renewals, with: [:]) }.values.sorted { $0.path < $1.path }
  }

  /// The directory of a process whose stored credential names this service; nil otherwise.
  package func directory(of credential: VerifiedCredential, hosting service: Service) -> FileID? {
    // A person hosts no services, even if the credential lists some.
    guard credential.kind == .process, let entry = self.entry(credential.path),
      entry.credential.claims.keyID == credential.keyID, entry.credential.claims.services.contains(service)
    else { return nil }
    return entry.directory
  }

  // MARK: Former credentials

  /// All remembered former credentials with their revocations, and a number that increases with each change of them.
  package var formerCredentials: (all: FormerCredentials, revision: UInt64) {
    self.state.withLock { state in
      var all: FormerCredentials = state.former
      for revocation in state.statements.revocations.values { all.note(revocation) }
      return (all, state.formerRevision)
    }
  }

  var statementFacts: StatementFacts { self.state.withLock { $0.statements } }

  func noteStatement(_ fact: Change.Fact) {
    self.state.withLock { state in
      state.formerRevision += 1
      state.statements.note(fact)
    }
  }

  /// The revision number of ``formerCredentials``, without a copy of the credentials.
  package var formerCredentialsRevision: UInt64 { self.state.withLock { $0.formerRevision } }

  /// The former credential at a path; nil if none is remembered.
  package func former(_ path: TreePath) -> FormerCredential? { self.state.withLock { $0.former[path] } }

  /// The removed person who had this path; nil if the path is in use, or no person is remembered.
  package func formerPerson(at path: TreePath) -> FormerCredential? {
    self.state.withLock { state in
      guard state.entry(path) == nil, let former = state.former[path], former.kind == .user else { return nil }
      return former
    }
  }

  /// The highest serial that is refused for a new credential at a path; nil if any serial is accepted.
  package func highestRefusedSerial(at path: TreePath) -> UInt64? {
    self.state.withLock { $0.former.highestRefusedSerial(at: path) }
  }

  func note(_ former: FormerCredential) {
    self.state.withLock { state in
      state.formerRevision += 1
      state.changeAndReindex(former.path) { $0.former.note(former) }
    }
  }

  func note(_ floor: FormerCredentials.DirectoryMinimumNewSerial) {
    self.state.withLock { state in
      state.formerRevision += 1
      state.revision += 1
      state.former.note(floor)
    }
  }

  /// Makes room for `count` more former credentials; see ``FormerCredentials/evictToMakeRoom(for:at:hasFile:)``.
  func makeRoom(for count: Int, at time: Int64) -> (
    forgotten: [TreePath], floor: FormerCredentials.DirectoryMinimumNewSerial?
  ) {
    self.state.withLock { state in
      state.revision += 1
      let (files, copies) = (state.byPath, state.copies)
      return state.former.evictToMakeRoom(for: count, at: time) { former in
        [files[former.path], copies[former.path]].contains { former.isCredential(of: $0) }
      }
    }
  }

  /// Whether a credential that was removed would be valid here, or could be added again, unless it is remembered.
  ///
  /// - Parameter time: seconds since 1970 UTC.
  func mustRemember(_ former: FormerCredential, at time: Int64) -> Bool {
    self.state.withLock { state in
      if let known = state.former[former.path], known.serial >= former.serial { return false }
      if [state.byPath[former.path], state.copies[former.path]].contains(where: { former.isCredential(of: $0) }) {
        return true
      }
      let refused = state.former.highestRefusedSerial(at: former.path)
      return former.expiresAtSeconds >= time && refused.map { $0 < former.serial } ?? true
    }
  }

  // MARK: Files

  /// Whether the principal's credential file is in the tree with this key, and is for a process with the service
  /// `sector`.
  package func isSectorHost(_ credential: VerifiedCredential) -> Bool {
    self.directory(of: credential, hosting: .sector) != nil
  }

  /// Updates the index with a record as of a commit's log index.
  func note(_ record: InodeRecord, at index: LogIndex) {
    guard record.attributes.part.type == .credential else { return }
    // A credential file without a name makes no credential valid.
    let credential = record.links.part.count == 0 ? nil : try? CredentialFile(bytes: record.credential)
    let entry = credential.map {
      Entry(fileID: record.fileID, directory: record.links.part.parents.first, credential: $0)
    }
    self.put(entry, of: record.fileID, at: index)
  }

  /// Records the removal of a credential file. Call this for unknown files too: during loading, the file may be noted
  /// later.
  func noteRemoval(of file: FileID, at index: LogIndex) { self.put(nil, of: file, at: index) }

  /// Records a change of a credential file that the parent cluster stores, and of which this cluster has a copy. A nil
  /// `credential` removes the copy. Ignored if a later change is known.
  ///
  /// - Parameters:
  ///   - key: the key of the fact that stores the copy.
  ///   - index: the log index of the change.
  func noteCopy(_ credential: CredentialFile?, of file: FileID?, key: String, at index: LogIndex) {
    self.state.withLock { state in
      if let noted = state.lastChangeIndexByCopyKey[key], noted > index { return }
      state.lastChangeIndexByCopyKey[key] = index
      if let former = state.pathByCopyKey.removeValue(forKey: key) {
        state.changeAndReindex(former) { $0.copies[former] = nil }
      }
      guard let credential, let file else { return }
      let entry = Entry(fileID: file, directory: self.home, credential: credential)
      state.pathByCopyKey[key] = entry.path
      state.changeAndReindex(entry.path) { $0.copies[entry.path] = entry }
    }
  }

  /// From now on only copies are valid: the parent cluster has taken over the files that were stored here.
  func keepOnlyCopies() {
    self.state.withLock { state in
      state.isRetired = true
      for path in state.byPath.keys { state.changeAndReindex(path) { $0.byPath[path] = nil } }
      state.pathByFile = [:]
    }
  }

  /// Whether the index has no credential file at all.
  var isEmpty: Bool { self.state.withLock { $0.byPath.isEmpty && $0.copies.isEmpty } }

  private func put(_ entry: Entry?, of file: FileID, at index: LogIndex) {
    self.state.withLock { state in
      if state.isLoading {
        if let noted = state.lastChangeIndexByFile[file], noted > index { return }
        state.lastChangeIndexByFile[file] = index
      }
      state.damaged.removeAll { $0 == file }
      if let former = state.pathByFile.removeValue(forKey: file), state.byPath[former]?.fileID == file {
        state.changeAndReindex(former) { $0.byPath[former] = nil }
      }
      guard let entry, !state.isRetired else { return }
      state.pathByFile[file] = entry.path
      state.changeAndReindex(entry.path) { $0.byPath[entry.path] = entry }
    }
  }
}

extension FormerCredential {
  /// Whether a credential file has this credential, or an earlier one.
  fileprivate func isCredential(of entry: CredentialIndex.Entry?) -> Bool {
    entry.map { $0.credential.claims.serial <= self.serial } ?? false
  }
}

extension CredentialIndex.Entry? {
  fileprivate var isSectorHost: Bool { self?.credential.claims.services.contains(.sector) ?? false }
}
