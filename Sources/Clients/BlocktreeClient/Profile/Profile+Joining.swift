// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Trust

extension Profile {
  /// Files that a new profile copies from the one that it replaces: all except `key.pem` and `credential.pem`, which
  /// are new.
  private static let inheritedFiles = [
    FileName.root, FileName.authority, FileName.authorityKey, FileName.description, KnownIncarnations.fileName,
    Self.backupPlansFile, Self.backupTargetsFile, MemberFile.name, TrustFile.name,
  ]

  /// Creates keys in a new profile directory, and returns the request for their credential in PEM. The private keys
  /// never leave the directory.
  ///
  /// - Parameter former: the profile whose credential gets the new keys; nil for a new credential. The new profile
  ///   copies its authority, starting processes and backup plans. It is complete before the new keys take effect, so
  ///   its owner has access even if the answer to the request is lost.
  package static func makeKeysAndRequest(at directory: String, succeeding former: String? = nil) throws -> String {
    let keys = PrincipalKeys()
    try PrivateFiles.createDirectory(directory) { (directory: String) throws(ProfileError) in
      try self.write(keys, to: "\(directory)/\(FileName.key)")
      guard let former else { return }
      for file in self.inheritedFiles where PrivateFiles.exists("\(former)/\(file)") {
        let limit: Int? = file == TrustFile.name ? TrustFile.byteCountMax : nil
        try PrivateFiles.write(PrivateFiles.readText("\(former)/\(file)", limit: limit), to: "\(directory)/\(file)")
      }
      let chain = try self.certify(keys.signing.verifyingKey, succeeding: former, at: .now)
      try PrivateFiles.write(chain.pemRepresentation, to: "\(directory)/\(FileName.credential)")
    }
    return try self.credentialRequest(for: keys)
  }

  /// Issues a certificate for the new key of a profile's owner, with the authority in the former profile.
  private static func certify(
    _ key: VerifyingKey, succeeding former: String, at now: Date
  ) throws(ProfileError) -> CertificateChain {
    let root = try self.readRoot(former)
    let issuer = try AuthoritySource.profile(former).load(for: root, at: now)
    let path = "\(former)/\(FileName.credential)"
    let chain = try self.readChain(path)
    do throws(TrustError) {
      let credential = try ChainVerifier(root: root).verifyAsOfIssue(chain)
      return try issuer.issueCredential(
        credential.kind, at: credential.path, key: key, validity: issuer.validity(from: now), device: credential.device)
    } catch {
      throw ProfileError(path, .untrusted(error.sentence))
    }
  }

  /// Returns a credential request in PEM for the keys of an existing profile, whose credential expires. If the
  /// directory does not exist, creates it with new keys.
  package static func makeCredentialRequest(at directory: String) throws -> String {
    guard PrivateFiles.exists("\(directory)/\(FileName.key)") else { return try self.makeKeysAndRequest(at: directory) }
    try PrivateFiles.requirePrivate(directory: directory)
    return try self.credentialRequest(for: try self.readKeys("\(directory)/\(FileName.key)"))
  }

  /// The request for a credential for these keys, in PEM.
  package static func credentialRequest(for keys: PrincipalKeys) throws(TrustError) -> String {
    try CredentialRequest(
      keys: keys, issuedAtMilliseconds: UInt64(clamping: Timestamp.now.nanoseconds / 1_000_000)
    ).pemRepresentation
  }

  /// Completes a profile directory with a join package, which must be for the keys in that directory.
  ///
  /// - Parameter reached: the process that has delivered the package, at the address that has worked.
  package static func join(_ package: JoinPackage, in directory: String, through reached: Process? = nil) throws {
    try PrivateFiles.requirePrivate(directory: directory)
    let keyPath = "\(directory)/\(FileName.key)"
    let keys: PrincipalKeys
    do {
      keys = try KeyFile.load(from: keyPath)
    } catch {
      throw ProfileError(keyPath, keyFile: error)
    }
    let verified = try package.verify(for: keys)
    _ = try self.startingPoints(package.processes, in: FileName.description)
    // When a profile is renewed, keep its other settings.
    let former = try? ProfileDescription(readingFrom: "\(directory)/\(FileName.description)")
    let known = former?.processes.map { Process(path: $0.path, addresses: $0.addresses) } ?? []
    var offered: [Process] = package.processes
    if let reached,
      !offered.contains(where: { $0.hasSamePath(as: reached) && $0.addresses.starts(with: reached.addresses) })
    {
      offered = self.mergedProcesses([reached], offered)
    }
    let description = ProfileDescription(
      path: verified.credential.path.description,
      processes: self.mergedProcesses(known, offered + offered.compactMap(self.onLoopback)),
      dns: former == nil ? package.domainDNSName : former?.dnsName)
    try PrivateFiles.write(package.root.pemRepresentation, to: "\(directory)/\(FileName.root)")
    try PrivateFiles.write(verified.credential.chain.pemRepresentation, to: "\(directory)/\(FileName.credential)")
    self.saveNews(of: package, in: directory)
    // Write this file last: it makes the directory a complete profile.
    try PrivateFiles.write(description.encoded(), to: "\(directory)/\(FileName.description)")
    try PrivateFiles.synchronizeDirectory(directory)
  }
}

extension Profile {
  /// Lets a new profile refuse revoked nodes from its first call. Ignores errors, because nodes pass the news on, too.
  private static func saveNews(of package: JoinPackage, in directory: String) {
    var trust: NodeTrust = NodeTrust(root: package.root)
    trust.learn(package.news)
    guard !trust.statements.isEmpty else { return }
    // Statements count only with their warrant. The root's is the only one whose directory is certain.
    if let warrant = trust.warrants[1], !PrivateFiles.exists("\(directory)/\(FileName.description)") {
      try? KnownIncarnations.saveMerged([.root: warrant], into: directory, package.root)
    }
    _ = try? TrustFile.saveMerged(trust, NewsLog(), into: directory)
  }

  /// A process of this machine at its loopback address, which still works after the machine's address has changed.
  private static func onLoopback(_ process: Process) -> Process? {
    process.addresses.compactMap { try? NetworkAddress(parsing: $0) }
      .first { !$0.isLoopback && $0.isOnThisMachine == true }
      .map { Process(path: process.path, addresses: [$0.onLoopback]) }
  }

  /// Merges two lists of processes without duplicates. Known addresses come first: they may be the only ones that this
  /// machine can reach.
  static func mergedProcesses(_ known: [Process], _ news: [Process]) -> [Process] {
    var processes = known
    for process in news {
      if let index = processes.firstIndex(where: process.hasSamePath) {
        let addresses = processes[index].addresses
        processes[index].addresses += process.addresses.filter { !addresses.contains($0) }
      } else {
        processes.append(process)
      }
    }
    return processes
  }

  /// Removes the files that ``makeKeysAndRequest(at:succeeding:)`` created, and the directory. If files were added, the
  /// directory stays, and this throws.
  ///
  /// Call this only if the request was refused. If the answer was lost, the credential may exist, and needs these keys.
  package static func discardRefusedKeys(at directory: String, succeeding former: String? = nil) throws {
    if former != nil { return try self.discardRefusedProfile(at: directory) }
    try PrivateFiles.removeDirectory(directory, holding: [FileName.key])
  }

  /// Removes a complete new profile whose credential the domain has refused.
  static func discardRefusedProfile(at directory: String) throws {
    try PrivateFiles.removeDirectory(directory, holding: [FileName.key, FileName.credential] + self.inheritedFiles)
  }
}
