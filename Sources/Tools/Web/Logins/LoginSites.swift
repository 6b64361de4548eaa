// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support
internal import Trees
internal import Trust

/// One site for each login of a ``LoginStore``. Follows changes of the store while the server runs.
final class LoginSites: Sendable {
  private static let reloadInterval: Duration = .seconds(2)
  /// For all logins together. This bounds the memory of the server.
  private static let transferCountMax: Int = 128
  private static let linkTransferCountPerLoginMax: Int = 16

  private let settings: PublicServer.Settings
  private let locks: DAVLocks = DAVLocks()
  private let transfers: SharedLimit = SharedLimit(LoginSites.transferCountMax)
  private let active: Mutex<[String: ActiveLogin]> = Mutex([:])
  /// By the id of the domain.
  private let nodes: Mutex<[String: SharedNodes]> = Mutex([:])
  private let loadedChangeTime: Mutex<Duration?> = Mutex(nil)
  /// The failures of the last reload, which are logged only once. Locked during a reload.
  private let failures: Mutex<Set<String>> = Mutex([])
  private let added: (stream: AsyncStream<ActiveLogin>, continuation: AsyncStream<ActiveLogin>.Continuation) =
    AsyncStream.makeStream()

  init(_ settings: PublicServer.Settings) { self.settings = settings }

  var all: [WebSite] { self.active.withLock { $0.values.map(\.site) } }

  subscript(id: String) -> ActiveLogin? { self.active.withLock { $0[id] } }

  func login(user: String, password: String) -> ActiveLogin? {
    let hash = WebLogin.hash(password)
    return self.active.withLock { $0.values.first { $0.login.passwordSHA256 == hash && $0.login.user == user } }
  }

  /// Runs the clients of the logins until the task is cancelled.
  func run() async {
    await withDiscardingTaskGroup { group in
      group.addTask {
        await Worker("loading logins", every: Self.reloadInterval).run { _ in await WorkerThread.run { self.reload() } }
      }
      group.addTask {
        await Worker("finding nodes", every: SharedNodes.refreshInterval, startsAtOnce: true).run { _ in
          for nodes in self.nodes.withLock({ Array($0.values) }) { await nodes.refresh() }
        }
      }
      for await login in self.added.stream { group.addTask { await login.run() } }
    }
  }

  /// Makes a change of the store count for the next request already.
  func reloadIfChanged() async {
    guard self.settings.store.changeTime != self.loadedChangeTime.withLock({ $0 }) else { return }
    await WorkerThread.run { self.reload() }
  }

  private func reload() {
    self.failures.withLock { logged in
      let time = self.settings.store.changeTime
      var failures: Set<String> = []
      func attempt(_ body: () throws -> Void) {
        do { try body() } catch { failures.insert(ErrorText.sentence(for: error)) }
      }
      attempt {
        let ids = Set(try self.settings.store.ids())
        self.active.withLock { active in
          for id in active.keys where !ids.contains(id) {
            active.removeValue(forKey: id)?.stop()
            for nodes in self.nodes.withLock({ Array($0.values) }) { nodes.remove(id: id) }
          }
        }
        for id in ids where self[id] == nil { attempt { try self.load(id) } }
      }
      for failure in failures.subtracting(logged) { self.settings.note("cannot load a login: \(failure)") }
      logged = failures
      self.loadedChangeTime.withLock { $0 = time }
    }
  }

  private func load(_ id: String) throws {
    let (login, directory) = (try self.settings.store.login(id), self.settings.store.profileDirectory(id))
    let profile = try self.settings.loadProfile(directory)
    guard profile.isLogin, profile.authority == nil, profile.path == login.credentialPath
    else { throw CommandFailure("\(directory): this is not the profile of the login \(login.credentialPath)") }
    let person = try TreePath(parsing: login.person)
    var configuration: ClientConfiguration = self.settings.client
    configuration.sharesWindowGrowth = true
    let client = try Client(profile, configuration: configuration)
    var site = WebSite(
      trees: WebTrees(client: client, note: self.settings.note), profileDirectory: directory, start: .root,
      isReadOnly: self.settings.isReadOnly, jobs: Jobs())
    site.login = login
    site.publicOrigin = self.settings.publicAddress.map { "https://\($0)" }
    site.locks = DAVLocks(sharing: self.locks, holder: id) { [weak self] in self?[$0]?.site.client }
    site.transferLimiter = TransferLimiter(sharing: self.transfers, as: person)
    // All links together get the share of one person.
    site.linkTransferLimiter = TransferLimiter(countMax: Self.linkTransferCountPerLoginMax, sharing: self.transfers)
    let loaded = ActiveLogin(id: id, login: login, person: person, site: site)
    self.sharedNodes(of: profile.domain).add(client, id: id)
    self.added.continuation.yield(loaded)
    self.active.withLock { $0[id] = loaded }
  }

  private func sharedNodes(of domain: String) -> SharedNodes {
    if let known = self.nodes.withLock({ $0[domain] }) { return known }
    let nodes: SharedNodes = SharedNodes(storedAt: self.settings.store.nodeListPath(domain), note: self.settings.note)
    self.nodes.withLock { $0[domain] = nodes }
    return nodes
  }
}
