// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import FUSE
internal import FoundationEssentials
internal import Mount
internal import Trust

/// The copies that `btrpc mount --keep` makes of a directory's files on this machine, for one principal.
struct KeptFiles: Sendable {
  static let defaultSizeLimitGibibytes = 50
  static let allowedByteCounts: ClosedRange<UInt64> = (1 << 20)...(1 << 50)

  /// How long to wait for the process of a folder that was unmounted. Without a connection, closing its files takes
  /// long.
  private static let lockTimeout = Duration.seconds(30)

  private let root: TreePath
  private let context: ReadcapContext
  private let keys: PrincipalKeys
  private let directory: String
  private let rescueCommand: String

  init(_ path: RemotePath, in profile: Profile) throws {
    guard let caller = profile.caller else {
      throw CommandFailure("--keep needs a profile with a credential, because its key encrypts the files")
    }
    self.root = try path.treePathCheckingDomain(in: profile)
    self.keys = caller.keys
    self.context = ReadcapContext(
      domain: profile.root.domain, generation: 0, inode: 0, epoch: 0, recipient: caller.credential.path)
    let names = [profile.root.domain.description, caller.credential.path.description, self.root.description]
    let digest = Digest32(sha256: Array(names.joined(separator: "\0").utf8))
    self.directory = "\(MountFolder.stateDirectory)/kept/\(digest.description.prefix(32))"
    let base = profile.directory.hasPrefix("/") ? "" : FileManager.default.currentDirectoryPath + "/"
    self.rescueCommand = [
      "btrpc", "--profile", base + profile.directory, "mount", "--rescue", self.root.description, "--to", "rescued",
    ].map(ShellWord.quoted).joined(separator: " ")
  }

  /// Opens the copies for a mount, or creates an empty store for them. Sets them aside if a cluster was recovered.
  ///
  /// - Throws: if the directory cannot be listed, unless no process can be reached and there are copies to show.
  func open(byteCountMax: UInt64, at mountFolder: MountFolder, _ client: Client) async throws -> OfflineCopy {
    var failure: BlocktreeError?
    do { try await MountCommand.requireMountable(self.root, client) } catch let error as BlocktreeError {
      failure = error
    }
    let isReachable = failure?.code != .unavailable && failure?.code != .deadlineExceeded
    var quick = client
    quick.timeout = OfflineRecoveryCheck.timeout
    let recoveryTime = isReachable ? await quick.recoveryTime(of: 1, storing: .root) : 0
    let copy = try await self.openCopy(byteCountMax: byteCountMax, at: mountFolder, recoveryTime: recoveryTime)
    do {
      if isReachable { try await OfflineRecoveryCheck(copy.store, asking: client).checkClusters() }
    } catch is OfflineRecoveryCheck.Recovered {
      try await LocalFile.onThread { try copy.setAside() }
    }
    self.tellOfSetAside(copy.store.setAsideCopies)
    guard let failure else { return copy }
    if failure.reason == .permissionDenied || failure.reason == .credentialRefused {
      try await LocalFile.onThread { try copy.removeAll() }
    }
    guard !isReachable, try await !LocalFile.onThread({ copy.isEmpty }) else { throw failure }
    self.tell("no node can be reached; the folder shows the kept files")
    return copy
  }

  private func tellOfSetAside(_ copies: [SetAsideCopy]) {
    if copies.contains(where: \.isReadable) {
      self.tell(
        "a cluster was restored or recovered; kept files that the domain lacks are set aside; to get them, run: "
          + self.rescueCommand)
    }
    if !copies.allSatisfy(\.isReadable) {
      self.tell(
        "files that were kept with your former keys are set aside; to get them, run: btrpc --profile FORMER_PROFILE "
          + "mount --rescue \(ShellWord.quoted(self.root.description)) --to rescued")
    }
  }

  private func tell(_ text: String) { CommandOutput.printError(Terminal.escaped("btrpc: \(self.root): \(text)")) }

  private func openCopy(byteCountMax: UInt64, at mountFolder: MountFolder, recoveryTime: UInt64) async throws
    -> OfflineCopy
  {
    let parent = "\(MountFolder.stateDirectory)/kept"
    do {
      try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true)
    } catch {
      throw CommandFailure("\(parent): this directory for kept files cannot be created")
    }
    return try await self.waitingForLock {
      let store = try OfflineStore(
        self.directory, keys: self.keys, context: self.context,
        space: OfflineSpace(byteCountMax: byteCountMax), mountPoint: mountFolder.path, recoveryTime: recoveryTime)
      let copy = OfflineCopy(store, of: self.root, rescueCommand: self.rescueCommand)
      try copy.upgrade()
      return copy
    }
  }

  /// Works while the directory is mounted, and without a connection.
  func setAsideCopies() throws -> [SetAsideCopy] {
    guard FileManager.default.fileExists(atPath: self.directory) else {
      throw CommandFailure("\(self.root) is not kept on this machine; name the directory that was mounted with --keep")
    }
    return try SetAsideCopy.all(in: self.directory, keys: self.keys, context: self.context)
  }

  func remove() async throws { try await self.waitingForLock { try OfflineStore.remove(self.directory) } }

  private func waitingForLock<Result: Sendable>(_ body: @escaping @Sendable () throws -> Result) async throws -> Result
  {
    let end = ContinuousClock.now + Self.lockTimeout
    while true {
      do { return try await LocalFile.onThread(body) } catch OfflineStoreError.inUse(let folder) {
        guard try Self.isMounted(folder) || ContinuousClock.now >= end else {
          try await Task.sleep(for: .milliseconds(100))
          continue
        }
        throw CommandFailure("\(self.root) is already kept for the folder \(folder); unmount that first")
      } catch let error as OfflineStoreError {
        throw CommandFailure("\(self.directory): \(error == .diskFull ? "the disk is full" : "cannot be used")")
      }
    }
  }

  private static func isMounted(_ folder: String) throws -> Bool {
    try FUSEMount.list(ofType: DomainMount.type).contains { $0.path.utf8.elementsEqual(folder.utf8) }
  }
}
