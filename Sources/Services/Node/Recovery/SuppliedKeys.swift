// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FoundationEssentials
private import Glibc
internal import Support
internal import Trust

/// The keys and profiles that the operator has given to a restore. They are read first, because the owner of the node's
/// directory usually cannot read them.
struct SuppliedKeys: Sendable {
  private(set) var root: PrincipalKeys?
  /// The owner's profile that the operator has named. A failure matters only if the restore needs the profile.
  private(set) var namedProfile: Result<Profile, any Error>?
  /// Nil if the operator has named a profile.
  private(set) var profileBesideRootKey: Profile?
  /// The keys that may open key-isolated directories: the root key, the owner's, and those that the operator has named.
  private(set) var holders: [AgreementPrivateKey] = []
  /// The profiles and node directories from which these keys come.
  private(set) var directories: [String] = []

  init() {}

  init(for restoration: ClusterRestoration) async throws {
    let nodePrefix: String = URL(filePath: restoration.directory.path).standardized.path + "/"
    // The directory's owner controls the links in it, so root must not follow them.
    func reader(of path: String) -> ActingUser {
      URL(filePath: path).standardized.path.hasPrefix(nodePrefix) ? restoration.user : .caller
    }
    if let path = restoration.rootKeyPath {
      let keys: PrincipalKeys = try await reader(of: path).perform { try Self.rootKeys(at: path) }
      (self.root, self.holders) = (keys, [keys.agreement])
    }
    let named: String? = restoration.processSettings.ownerProfile
    let keyFile: String? = restoration.rootKeyPath == RootKeyFile.standardInput ? nil : restoration.rootKeyPath
    if let path = named ?? keyFile.map({ "\(OwnerOnlyFiles.split($0).parent)/profile" }) {
      let (profile, keys): (Result<Profile, any Error>, PrincipalKeys?) = try await reader(of: path).perform {
        Self.profile(at: path)
      }
      if named == nil { self.profileBesideRootKey = try? profile.get() } else { self.namedProfile = profile }
      if let keys { self.holders.append(keys.agreement) }
      self.directories.append(path)
    }
    for path in restoration.keyDirectories {
      self.holders.append(try await reader(of: path).perform { try Self.keys(in: path) }.agreement)
      self.directories.append(path)
    }
  }

  private static func rootKeys(at path: String) throws(NodeError) -> PrincipalKeys {
    do { return try RootKeyFile.load(from: path) } catch { throw .rootKey(path, error) }
  }

  private static func keys(in directory: String) throws(NodeError) -> PrincipalKeys {
    let path: String = NodeDirectory(directory).key
    do { return try KeyFile.load(from: path, orOf: ActingUser(owning: path).otherUserID) } catch {
      throw .keyFile(path, error)
    }
  }

  /// Also returns the keys of a profile that has expired.
  private static func profile(at path: String) -> (Result<Profile, any Error>, PrincipalKeys?) {
    func read(_ directory: String) -> (Result<Profile, any Error>, PrincipalKeys?) {
      (Result { try Profile(contentsOf: directory) }, try? self.keys(in: directory))
    }
    let isSudo: Bool = geteuid() == 0 && !(ProcessInfo.processInfo.environment["SUDO_USER"] ?? "").isEmpty
    guard isSudo || ActingUser(owning: path).otherUserID != nil else { return read(path) }
    // A profile renews its certificates when it is read. Use a copy, so that root does not write into another user's
    // folder.
    let copy: String = FileManager.default.temporaryDirectory.appending(path: "blocktree-\(UUID())").path
    defer { OwnerOnlyFiles.removeTree(copy) }
    do {
      guard let names = try OwnerOnlyFiles.list(path) else { throw NodeError.missing(path) }
      try OwnerOnlyFiles.makeDirectory(copy)
      for name in names where name.hasSuffix(".pem") || name.hasSuffix(".json") {
        try OwnerOnlyFiles.write(try OwnerOnlyFiles.read("\(path)/\(name)"), to: "\(copy)/\(name)", syncsName: false)
      }
    } catch {
      return (.failure(error), try? self.keys(in: path))
    }
    return read(copy)
  }
}
