// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import SectorStore
internal import Sectors
internal import Trust

/// Ties the credential files and keys of devices to their person.
///
/// `CredentialIndex` locks a device out in the same commit as its person. The device's file is then an orphan.
struct DeviceCredentials: Sendable {
  let keys: KeyRotation

  private var core: Filesystem { self.keys.core }

  // MARK: Adding

  /// Requires that a new credential keeps the role of the one that it replaces, and that a device's person exists.
  func requireAddable(
    _ new: VerifiedCredentialFile, over present: DirectoryEntry?, in directory: InodeState, _ edit: inout Edit
  ) async throws(FilesystemError) {
    if let present, let old = Self.credential(in: try await edit.originalRecord(present.fileID)),
      !new.credential.actsAs(old.device)
    {
      throw .deviceRefused(.otherRole)
    }
    guard let device = new.credential.device else { return }
    guard new.claims.services.isEmpty else { throw .invalid(field: "services") }
    let verifier: ChainVerifier = try await self.core.requireMember().verifier
    guard let name = device.person.last, let entry = try await edit.entry(name, in: directory),
      let file = Self.credential(in: try await edit.requireUnchanged(entry.fileID)),
      let person = try? file.verifyAsOfIssue(with: verifier).credential, person.isPerson,
      self.isValid(device, for: file)
    else { throw .deviceRefused(.noPerson) }
    if present == nil, try await self.devices(of: device.person, in: directory).count >= DeviceClaim.countMax {
      throw .limitReached("devices")
    }
  }

  // MARK: Keys

  /// Refuses a grant that would have no effect for a device, and a key for a login.
  func requireGrantable(
    _ permission: Permission, to subject: AccessEntry.Subject, withKey: Bool
  ) async throws(FilesystemError) {
    guard case .principal(let path) = subject, DeviceClaim.possiblePerson(of: path) != nil else { return }
    guard let file = await self.core.credential(of: path) else {
      if withKey { throw .notFound }
      return
    }
    guard let device = file.device else { return }
    if withKey, device.isLogin { throw .deviceRefused(.keyForLogin) }
    guard withKey, !permission.contains(.write) else { throw .deviceRefused(.permissionForDevice) }
  }

  /// The principal and those of its devices that have a readcap in a record. A holder with a device's name counts even
  /// if its credential cannot be read now, so that a revocation leaves no key behind.
  func keyHolders(of record: InodeRecord, for subject: AccessEntry.Subject) async -> Set<TreePath> {
    guard case .principal(let principal) = subject else { return [] }
    var holders: Set<TreePath> = []
    for holder in record.attributes.part.readcapHolders {
      if holder != principal {
        guard DeviceClaim.possiblePerson(of: holder) == principal else { continue }
        if let file = await self.core.credential(of: holder), file.device == nil { continue }
      }
      holders.insert(holder)
    }
    return holders
  }

  // MARK: Removing

  /// Removes the devices of a removed or replaced person, and replaces the keys that they held. Idempotent.
  func removeOrphans(of person: TreePath) async throws(FilesystemError) {
    var mayHaveMore: Bool = true
    while mayHaveMore {
      // Resolve the path for each device, because a removal can replace the directory's key.
      mayHaveMore = try await self.core.retryingOutdatedKeys { () async throws(FilesystemError) -> Bool in
        try await self.removeFirstOrphan(of: person)
      }
    }
  }

  /// Returns false if the person has no orphan.
  private func removeFirstOrphan(of person: TreePath) async throws(FilesystemError) -> Bool {
    guard let place = try await self.keys.resolvedCredentialPath(person), place.path == person,
      let directory = place.parentWithinHome
    else { return false }
    // Read the person last: a device that was added meanwhile must not be compared with an earlier person.
    let devices: [StoredDevice] = try await self.devices(of: person, in: directory)
    if devices.isEmpty { return false }
    guard let again = try await self.keys.resolvedCredentialPath(person) else { return false }
    let present: CredentialFile? = try await self.keys.credentialFile(at: again)
    guard let orphan = devices.first(where: { !self.isValid($0.claim, for: present) }) else { return false }
    try await self.remove(orphan.file, from: directory, OperationContext(caller: .principal(self.core.identity.path)))
    return true
  }

  /// Removes a device's file, and replaces the keys that it held. Checks no permission.
  func remove(_ file: CredentialFile, from directory: InodeState, _ request: OperationContext)
    async throws(FilesystemError)
  {
    let path: TreePath = file.claims.domainPath.path
    let removal = DirectoryChangeRequest(
      operation: request.identifiedOperation, estimatedByteCount: 2 * self.core.sectors.sectorSize
    ) {
      edit throws(FilesystemError) in
      edit.caller = request.caller
      guard let name = path.last, let entry = try await edit.entry(name, in: directory),
        Self.credential(in: try await edit.originalRecord(entry.fileID)) == file
      else { throw .keyOutdated(directory.fileID) }
      try await EntryRemoval.deleteEntries([entry], from: directory, &edit)
      return nil
    }
    // A failure must not cancel the task for the device's keys: a concurrent removal may share that task, and succeed.
    var failure: FilesystemError?
    try await self.keys.removeOrReplaceCredentialAndRekey(
      path, file, in: directory, isReplaced: false
    ) { () throws(FilesystemError) in
      do throws(FilesystemError) { _ = try await self.core.commitDirectoryChange(directory, removal) } catch {
        failure = error
      }
    }
    if let failure { throw failure }
  }

  // MARK: Reading

  private struct StoredDevice: Sendable {
    let file: CredentialFile
    let claim: DeviceClaim
  }

  private func devices(of person: TreePath, in directory: InodeState) async throws(FilesystemError) -> [StoredDevice] {
    let entries: [DirectoryEntry]? = try await self.core.newestEntries(in: directory) { entry in
      entry.type == .credential
        && (try? person.parent?.appending(entry.name)).flatMap(DeviceClaim.possiblePerson) == person
    }
    var devices: [StoredDevice] = []
    for entry in entries ?? [] {
      guard let file = Self.credential(in: try await self.core.newestRecord(entry.fileID)), let claim = file.device
      else { continue }
      devices.append(StoredDevice(file: file, claim: claim))
    }
    return devices
  }

  private func isValid(_ device: DeviceClaim, for person: CredentialFile?) -> Bool {
    guard let person else { return false }
    return device.belongs(to: person.claims, formerSerial: self.core.role.formerCredential(at: device.person)?.serial)
  }

  private static func credential(in record: InodeRecord?) -> CredentialFile? {
    record.flatMap { try? CredentialFile(bytes: $0.credential) }
  }
}
