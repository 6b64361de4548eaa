// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
package import Resolver
package import Trust

/// The data that a person or program needs to call a domain: the trusted root, the caller's identity, and the first
/// processes to contact.
///
/// A profile is a directory of mode 0700:
///
/// | file | holds |
/// | --- | --- |
/// | `root.pem` | the domain's root certificate |
/// | `profile.json` | version, the caller's path, starting processes with their addresses, and optionally `dns` |
/// | `credential.pem` | the caller's certificate chain, its own first; absent for anonymous callers |
/// | `key.pem` | the caller's private keys, mode 0600 |
/// | `members.json` | further members and addresses that clients have learned |
/// | `trust.json` | the proofs of nodes, and the revocations that clients have learned |
/// | `lives.json` | after the recovery of a cluster: its signed warrants, as received by the client |
/// | `authority.pem`, `authority-key.pem` | the caller's authority, if any: chain and private key |
///
/// Other TLS stacks can load `credential.pem`, `key.pem` and `root.pem`, too.
public struct Profile: Sendable {
  /// A process to contact first.
  public struct Process: Hashable, Sendable {
    /// The path of its credential. The client accepts only this process at the addresses.
    public var path: String
    /// `host:port`, in the order in which the client tries them.
    public var addresses: [String]

    public init(path: String, addresses: [String]) {
      self.path = path
      self.addresses = addresses
    }
  }

  /// The identity of the caller.
  package struct Caller: Sendable {
    package let credential: VerifiedCredential
    package let keys: PrincipalKeys
  }

  /// An authority stored in a profile. Whether it is still valid is checked when it is used.
  package struct Authority: Sendable {
    package let chain: CertificateChain
    package let keys: PrincipalKeys

    package init(chain: CertificateChain, keys: PrincipalKeys) {
      self.chain = chain
      self.keys = keys
    }
  }

  /// One address of a starting process, parsed.
  package struct StartingPoint: Hashable, Sendable {
    package let path: TreePath?
    package let address: NetworkAddress

    package init(path: TreePath?, address: NetworkAddress) {
      self.path = path
      self.address = address
    }
  }

  package let root: RootCertificate
  /// Nil for an anonymous caller.
  package let caller: Caller?
  package let authority: Authority?
  package let startingPoints: [StartingPoint]
  /// The domain's DNS name; nil for none. See ``dns``.
  package let domainDNSName: DNSName?
  /// The directory that the profile was read from; empty if it was not read from a directory.
  package let directory: String

  /// Reads a profile. If it contains an authority, also renews its credential when that is due or has expired.
  public init(contentsOf directory: String) throws(ProfileError) {
    try self.init(contentsOf: directory, at: .now)
  }

  /// - Parameter now: the time at which certificates must be valid.
  package init(contentsOf directory: String, at now: Date) throws(ProfileError) {
    try PrivateFiles.requirePrivate(directory: directory)
    self.root = try Self.readRoot(directory)
    self.authority = try Self.readAuthority(directory)
    self.caller = try Self.readCaller(directory, root: self.root, self.authority, at: now)
    let description = try ProfileDescription(readingFrom: "\(directory)/\(FileName.description)")
    if let path = description.path, let caller = self.caller, path != caller.credential.path.description {
      throw ProfileError("\(directory)/\(FileName.description)", .malformed("its path is not the credential's"))
    }
    self.startingPoints = description.startingPoints
    self.domainDNSName = description.dnsName
    self.directory = directory
  }

  /// Creates an anonymous profile from the domain's root certificate in PEM and the processes to contact first.
  public init(anonymousWithRoot rootCertificate: String, processes: [Process]) throws(ProfileError) {
    do {
      self.root = try RootCertificate(pemRepresentation: rootCertificate)
    } catch {
      throw ProfileError("root certificate", .malformed(error.sentence))
    }
    self.caller = nil
    self.authority = nil
    self.startingPoints = try Self.startingPoints(processes, in: "addresses")
    self.domainDNSName = nil
    self.directory = ""
  }

  init(
    root: RootCertificate, caller: Caller?, authority: Authority?, startingPoints: [StartingPoint], dnsName: DNSName?,
    directory: String
  ) {
    self.root = root
    self.caller = caller
    self.authority = authority
    self.startingPoints = startingPoints
    self.domainDNSName = dnsName
    self.directory = directory
  }

  /// The profile directory to use if none is given: `$BLOCKTREE_PROFILE`, then `$XDG_CONFIG_HOME/blocktree`, then
  /// `~/.config/blocktree`. The second is skipped if it does not exist, but the third does.
  public static func defaultDirectory(environment: [String: String]) -> String {
    self.defaultDirectory(environment: environment, exists: PrivateFiles.exists)
  }

  /// - Parameter exists: whether a path exists.
  package static func defaultDirectory(environment: [String: String], exists: (String) -> Bool) -> String {
    if let named = environment["BLOCKTREE_PROFILE"], !named.isEmpty { return named }
    let usual = "\(environment["HOME"] ?? "")/.config/blocktree"
    // The XDG Base Directory Specification requires that relative paths are ignored.
    guard let base = environment["XDG_CONFIG_HOME"], base.hasPrefix("/") else { return usual }
    let chosen = base.hasSuffix("/") ? "\(base)blocktree" : "\(base)/blocktree"
    return !exists(chosen) && exists(usual) ? usual : chosen
  }

  /// The domain's id.
  public var domain: String { self.root.domain.description }

  /// The path of the caller's credential; nil for an anonymous caller.
  public var path: String? { self.caller?.credential.path.description }

  /// The path that owns the caller's files and has its permissions. Differs from ``path`` only for a device.
  public var person: String? { self.caller?.credential.actingPath.description }

  /// Whether the caller is a login of a web server.
  package var isLogin: Bool { self.caller?.credential.isLogin ?? false }

  /// When the caller's credential expires; nil for an anonymous caller.
  public var expires: Timestamp? {
    self.caller.map { Timestamp(clampingSeconds: $0.credential.notAfter.timeIntervalSince1970) }
  }

  /// This profile without the caller's identity.
  public var anonymous: Profile {
    Profile(
      root: self.root, caller: nil, authority: nil, startingPoints: self.startingPoints, dnsName: self.domainDNSName,
      directory: self.directory)
  }

  /// This profile with other addresses to contact first. Any process of the domain may answer there.
  public func starting(from addresses: [String]) throws(ProfileError) -> Profile {
    var points: [StartingPoint] = []
    for address in addresses {
      guard let parsed = try? NetworkAddress(parsing: address) else {
        throw ProfileError(address, .notAnAddress)
      }
      points.append(StartingPoint(path: nil, address: parsed))
    }
    return Profile(
      root: self.root, caller: self.caller, authority: self.authority, startingPoints: points,
      dnsName: self.domainDNSName, directory: self.directory)
  }

  /// Whether the user has given other addresses than those of the profile.
  var hasExplicitAddresses: Bool { self.startingPoints.contains { $0.path == nil } }

  static func startingPoints(_ processes: [Process], in file: String) throws(ProfileError) -> [StartingPoint] {
    var points: [StartingPoint] = []
    for process in processes {
      guard let path = try? TreePath(parsing: process.path) else {
        throw ProfileError(file, .malformed("\"\(process.path)\" is not a path"))
      }
      for address in process.addresses {
        guard let address = try? NetworkAddress(parsing: address) else {
          throw ProfileError(
            file, .malformed("\"\(address)\" is not an address; \(NetworkAddress.advice(on: address))"))
        }
        points.append(StartingPoint(path: path, address: address))
      }
    }
    return points
  }

  // MARK: Files

  enum FileName {
    static let root = "root.pem"
    static let credential = "credential.pem"
    static let key = "key.pem"
    static let authority = "authority.pem"
    static let authorityKey = "authority-key.pem"
    static let description = "profile.json"
  }

  static func hasCredential(_ directory: String) -> Bool {
    PrivateFiles.exists("\(directory)/\(FileName.credential)")
  }

  /// Reads what decrypts a backup. The profile's credential may be expired or missing.
  package static func readDecryptionKeys(_ directory: String) throws(ProfileError)
    -> (root: RootCertificate, agreement: AgreementPrivateKey)
  {
    try PrivateFiles.requirePrivate(directory: directory)
    return (try self.readRoot(directory), try self.readKeys("\(directory)/\(FileName.key)").agreement)
  }

  static func readRoot(_ directory: String) throws(ProfileError) -> RootCertificate {
    let path = "\(directory)/\(FileName.root)"
    let text = try PrivateFiles.readText(path)
    do { return try RootCertificate(pemRepresentation: text) } catch {
      throw ProfileError(path, .malformed(error.sentence))
    }
  }

  private static func readCaller(
    _ directory: String, root: RootCertificate, _ authority: Authority?, at now: Date
  ) throws(ProfileError) -> Caller? {
    let path = "\(directory)/\(FileName.credential)"
    let keyPath = "\(directory)/\(FileName.key)"
    guard PrivateFiles.exists(path) || PrivateFiles.exists(keyPath) else { return nil }
    let chain = try self.readChain(path)
    let keys = try self.readKeys(keyPath)
    let credential: VerifiedCredential
    do {
      credential =
        if let renewed = self.renewedCredentialIfDue(chain, authority, root: root, in: directory, at: now) {
          renewed
        } else {
          try ChainVerifier(root: root).verify(chain, at: now)
        }
    } catch .expired {
      throw ProfileError(
        path,
        .untrusted("it has expired, by the clock of this machine; if that is right, \(self.renewalAdvice(directory))"))
    } catch {
      throw ProfileError(path, .untrusted(error.sentence))
    }
    guard credential.verifyingKey == keys.signing.verifyingKey else {
      throw ProfileError(keyPath, .untrusted("it is not the key that \(FileName.credential) certifies"))
    }
    return Caller(credential: credential, keys: keys)
  }

  static func readAuthority(_ directory: String) throws(ProfileError) -> Authority? {
    let path = "\(directory)/\(FileName.authority)"
    guard PrivateFiles.exists(path) else { return nil }
    return Authority(
      chain: try self.readChain(path), keys: try self.readKeys("\(directory)/\(FileName.authorityKey)"))
  }

  static func readChain(_ path: String) throws(ProfileError) -> CertificateChain {
    let text = try PrivateFiles.readText(path)
    do {
      return try CertificateChain(pemRepresentation: text)
    } catch {
      throw ProfileError(path, .malformed(error.sentence))
    }
  }

  static func readKeys(_ path: String) throws(ProfileError) -> PrincipalKeys {
    do {
      return try KeyFile.load(from: path)
    } catch {
      throw ProfileError(path, keyFile: error)
    }
  }
}

extension ProfileError {
  init(_ path: String, keyFile error: KeyFileError) {
    switch error {
    case .notFound: self.init(path, .missing)
    case .alreadyExists: self.init(path, .alreadyExists)
    case .tooOpen(let mode): self.init(path, .tooOpen(mode: mode))
    case .foreignOwner: self.init(path, .foreignOwner)
    case .notRegularFile: self.init(path, .wrongFileType)
    case .invalidText(let fault): self.init(path, .malformed(fault.sentence))
    case .malformed, .invalidCode, .noCode, .codeAsArgument:
      self.init(path, .malformed("it holds no private keys; \(KeyFile.form)"))
    case .system(let call, let code): self.init(path, .system(call: call, code: code, text: "error \(code)"))
    }
  }
}
