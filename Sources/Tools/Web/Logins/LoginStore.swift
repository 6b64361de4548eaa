// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FoundationEssentials
private import Glibc
internal import Support
internal import Trees
internal import Trust

/// The local directory with the logins of a server. Its functions block the thread.
///
/// | file | holds |
/// | --- | --- |
/// | `logins/ID/` | the profile of a login, and its sessions (``SessionTable``) |
/// | `logins/ID.json` | its ``WebLogin``; written last, removed first, and never changed |
/// | `link-key` | the key for the cookies of links with passwords |
/// | `nodes-DOMAIN.json` | the ``NodeList`` that all logins of a domain share; a cache |
/// | `unfinished-HASH` | nothing; marks a login that is being added together with its person |
/// | `url` | the address at which the server last ran |
package struct LoginStore: Sendable {
  /// The user and the directory of `btrpc-web.service`.
  package static let serviceUser: String = "_blocktree-web"
  package static let serviceDirectory: String = "/var/lib/blocktree-web"
  package static let countMax: Int = 250

  /// `$BLOCKTREE_LOGINS`; for root, the directory of the installed service; otherwise one in the home directory.
  package static var defaultDirectory: String {
    let environment = ProcessInfo.processInfo.environment
    if let named = environment["BLOCKTREE_LOGINS"], !named.isEmpty { return named }
    if getuid() == 0, getpwnam(Self.serviceUser) != nil { return Self.serviceDirectory }
    if let base = environment["XDG_STATE_HOME"], base.hasPrefix("/") { return "\(base)/blocktree-web" }
    return "\(environment["HOME"] ?? "")/.local/state/blocktree-web"
  }

  package let directory: String
  private var loginsDirectory: String { "\(self.directory)/logins" }

  package init(directory: String) { self.directory = directory }

  /// Creates the directory if it does not exist, and checks that only this user can change it.
  package func prepare() throws {
    try ServerFiles.makeDirectories(self.loginsDirectory)
    for path in [self.directory, self.loginsDirectory] {
      var status = stat()
      guard stat(path, &status) == 0, status.st_uid == geteuid(), status.st_mode & 0o022 == 0 else {
        throw CommandFailure("\(path): other users can change this directory; run chmod go-w on it, or choose another")
      }
    }
  }

  /// `https://host:port` of the server that last ran with this directory.
  package var lastURL: String? {
    (try? ServerFiles.readText("\(self.directory)/url")).flatMap { HostAndPort(httpsURL: $0) == nil ? nil : $0 }
  }

  /// ``lastURL``, or else that of the machine's service.
  package var serverURL: String? { self.lastURL ?? LoginStore(directory: Self.serviceDirectory).lastURL }

  func setLastURL(_ url: String) throws { try ServerFiles.publish(url, at: "\(self.directory)/url") }

  /// Creates the key if it is missing or damaged. The key alone gives no cookie: that also takes the link.
  func linkKey() throws -> String {
    let (path, new): (String, String) = ("\(self.directory)/link-key", Secret.make())
    if let stored = try? ServerFiles.readText(path), stored.count == new.count { return stored }
    try ServerFiles.Durable.write(Array(new.utf8), to: path)
    return new
  }

  /// Whether a command began to add this login with its person, and did not finish.
  package func isUnfinished(_ credentialPath: String) -> Bool { access(self.markPath(credentialPath), F_OK) == 0 }

  package func setUnfinished(_ credentialPath: String, _ isUnfinished: Bool) throws {
    let path: String = self.markPath(credentialPath)
    if isUnfinished { try ServerFiles.Durable.write([], to: path) } else { try self.removeFile(path) }
  }

  private func markPath(_ credentialPath: String) -> String {
    "\(self.directory)/unfinished-\(Digest32(sha256: Array(credentialPath.utf8)))"
  }

  /// When a login was last added or removed.
  var changeTime: Duration {
    var status = stat()
    stat(self.loginsDirectory, &status)
    return .seconds(status.st_mtim.tv_sec) + .nanoseconds(status.st_mtim.tv_nsec)
  }

  package func ids() throws -> [String] {
    let names = try ServerFiles.Durable.list(self.loginsDirectory) ?? []
    return names.filter { $0.hasSuffix(".json") && !$0.hasPrefix(".") }.map { String($0.dropLast(".json".count)) }
  }

  package func profileDirectory(_ id: String) -> String { "\(self.loginsDirectory)/\(id)" }

  func nodeListPath(_ domain: String) -> String { "\(self.directory)/nodes-\(domain).json" }

  private func recordPath(_ id: String) -> String { self.profileDirectory(id) + ".json" }

  package func login(_ id: String) throws -> WebLogin {
    let bytes = try ServerFiles.read(self.recordPath(id))
    guard let login = try? JSONDecoder().decode(WebLogin.self, from: Data(bytes)) else {
      throw CommandFailure("\(self.recordPath(id)): this login is damaged; delete the file, and add the login again")
    }
    return login
  }

  /// Activates a login whose profile is complete. Durable on return.
  package func add(_ login: WebLogin, id: String) throws {
    try ServerFiles.Durable.write(Array(try JSONEncoder().encode(login)), to: self.recordPath(id), replaces: false)
  }

  /// Refuses to mix the logins of two domains, whose people may have the same paths.
  package func requireDomain(_ domain: String) throws {
    for id in try self.ids() {
      guard let profile = try? Profile(contentsOf: self.profileDirectory(id)) else { continue }
      if profile.domain == domain { return }
      throw CommandFailure("\(self.directory): these logins belong to another domain; use --logins for a new directory")
    }
  }

  /// Returns the device names of the removed logins.
  ///
  /// - Parameter device: nil for all logins of the person.
  package func removeLogins(of person: String, device: String?) throws -> [String] {
    try self.ids().compactMap { id in
      guard let login = try? self.login(id), login.person.utf8.elementsEqual(person.utf8),
        device == nil || login.device == device
      else { return nil }
      try self.remove(id)
      return login.device
    }
  }

  private func remove(_ id: String) throws {
    try self.removeFile(self.recordPath(id))
    ServerFiles.Durable.removeTree(self.profileDirectory(id))
  }

  /// Removes a file if it exists. Durable on return.
  func removeFile(_ path: String) throws {
    guard unlink(path) == 0 || errno == ENOENT else { throw CommandFailure.systemError("unlink", path) }
    try ServerFiles.Durable.synchronize(directory: ServerFiles.Durable.split(path).parent)
  }
}
