// SPDX-License-Identifier: Apache-2.0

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
  }

  /// Opens the copies for a mount, or creates an empty store for them.
  func open(byteCountMax: UInt64, at mountFolder: MountFolder) async throws -> OfflineCopy {
    let parent = "\(MountFolder.stateDirectory)/kept"
    do {
      try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true)
    } catch {
      throw CommandFailure("\(parent): this directory for kept files cannot be created")
    }
    let store = try await self.waitingForLock {
      try OfflineStore(
        self.directory, keys: self.keys, context: self.context,
        space: OfflineSpace(byteCountMax: byteCountMax), mountPoint: mountFolder.path)
    }
    return OfflineCopy(store, of: self.root)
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

  /// Checks that the folder can be mounted without a connection.
  ///
  /// - Parameter error: why the directory could not be listed. If the domain refused access, the copies are removed.
  /// - Throws: `error` if the copies must not be shown, or do not exist.
  static func requireUsable(_ copy: OfflineCopy, after error: any Error) async throws {
    guard let failure = error as? BlocktreeError else { throw error }
    if failure.reason == .permissionDenied || failure.reason == .credentialRefused {
      try await LocalFile.onThread { try copy.removeAll() }
      throw error
    }
    let isUnreachable = failure.code == .unavailable || failure.code == .deadlineExceeded
    guard isUnreachable, try await !LocalFile.onThread({ copy.isEmpty }) else { throw error }
  }
}
