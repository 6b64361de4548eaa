// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import NIOCore
internal import Support
internal import Transport
internal import Trees

/// Serves the page, WebDAV and links over HTTPS, to the logins of a ``LoginStore``.
package struct PublicServer: Sendable {
  package enum Encryption: Sendable {
    case selfSigned
    case files(chain: String, key: String)
    /// Plain HTTP on the loopback interface, for a proxy that adds TLS.
    case proxy
  }

  package struct Settings: Sendable {
    let store: LoginStore
    let client: ClientConfiguration
    let note: @Sendable (String) -> Void
    package var encryption: Encryption = .selfSigned
    /// The name by which clients reach the server; nil to derive it from the listening address.
    package var publicAddress: HostAndPort?
    package var isReadOnly: Bool = false
    /// Reads the profile of a login from its directory.
    package var loadProfile: @Sendable (String) throws -> Profile = { try Profile(contentsOf: $0) }

    /// - Parameter note: logs a line.
    package init(store: LoginStore, client: ClientConfiguration, note: @escaping @Sendable (String) -> Void) {
      (self.store, self.client, self.note) = (store, client, note)
    }
  }

  /// Describes the running server.
  package struct Status: Sendable {
    /// The scheme, host and port for clients.
    package let origin: String
    package let listeningAddress: HostAndPort
    package let certificatePath: String?
    package let fingerprint: String?
    package let loginCount: Int
  }

  private static let certificateCheckInterval: Duration = .seconds(1)
  private static let renewalCheckInterval: Duration = .seconds(3_600)
  /// A download that is not read for this long ends, and frees its slot.
  private static let stallTimeout: TimeAmount = .minutes(5)

  private let address: HostAndPort
  private let settings: Settings
  private let publicHost: String

  package init(listeningOn address: HostAndPort, _ settings: Settings) {
    (self.address, self.settings) = (address, settings)
    self.publicHost = settings.publicAddress?.host ?? Self.reachableHost(address.host)
  }

  private var selfSigned: SelfSignedCertificate {
    SelfSignedCertificate(directory: self.settings.store.directory, host: self.publicHost)
  }

  /// Serves until the task is cancelled.
  ///
  /// - Parameter ready: called once, when the server accepts requests.
  /// - Throws: ``WebServer/ListenFailure``, or an error about a local file.
  package func run(ready: @escaping @Sendable (Status) -> Void) async throws {
    let certificate = try await LocalFile.onThread {
      guard (try? SocketAddress.makeAddressResolvingHost(self.address.host, port: 0)) != nil else {
        throw WebServer.ListenFailure(reason: "the host is unknown")
      }
      try self.settings.store.prepare()
      return try self.loadCertificate()
    }
    let logins = LoginSites(self.settings)
    await logins.reloadIfChanged()
    let site = PublicSite(
      logins, sessions: SessionTable(self.settings.store, note: self.settings.note), linkKey: await self.linkKey())
    let source: RequestSource = certificate == nil ? .proxy(host: self.settings.publicAddress?.description) : .peer
    let listener = HTTPListener(
      host: self.address.host, port: Int(self.address.port ?? 0), certificate: certificate,
      stallTimeout: Self.stallTimeout, parse: { source.head(of: $0, from: $1) })
    try await withThrowingDiscardingTaskGroup { group in
      defer { group.cancelAll() }
      group.addTask { await logins.run() }
      if let certificate { group.addTask { await self.keepLoaded(certificate) } }
      if case .selfSigned = self.settings.encryption { group.addTask { await self.keepRenewed() } }
      try await listener.run {
        await site.answer($0, on: $1)
      } ready: { port in
        let bound = HostAndPort(host: self.address.host, port: UInt16(clamping: port))
        ready(
          Status(
            origin: await self.publishOrigin(bound), listeningAddress: bound, certificatePath: certificate?.chainPath,
            fingerprint: certificate?.fingerprint, loginCount: logins.all.count))
      }
    }
  }

  private func linkKey() async -> String {
    do { return try await LocalFile.onThread { try self.settings.store.linkKey() } } catch {
      self.settings.note("links will ask for their passwords again after a restart: \(ErrorText.sentence(for: error))")
      return Secret.make()
    }
  }

  /// Stores the server's address for the commands that print it.
  private func publishOrigin(_ bound: HostAndPort) async -> String {
    if case .proxy = self.settings.encryption, self.settings.publicAddress == nil { return "http://\(bound)" }
    let origin = "https://\(self.settings.publicAddress ?? HostAndPort(host: self.publicHost, port: bound.port))"
    do { try await LocalFile.onThread { try self.settings.store.setLastURL(origin) } } catch {
      self.settings.note(ErrorText.sentence(for: error))
    }
    return origin
  }

  /// The host to listen on if the user names only a port.
  package static var defaultHost: String { MachineNetwork.current().isIPv6Only ? "::" : "0.0.0.0" }

  /// Replaces the address that stands for all interfaces with the one that a node would publish.
  private static func reachableHost(_ host: String) -> String {
    guard ["0.0.0.0", "::"].contains(host) else { return host }
    return DetectedAddress(connectedFrom: nil, in: .current(), allowsIPv6: host == "::").host
      ?? MachineNetwork.hostName.flatMap { HostAndPort($0)?.host } ?? "localhost"
  }

  // MARK: Certificates

  private func loadCertificate() throws -> ServerCertificate? {
    switch self.settings.encryption {
    case .files(let chain, let key): return try ServerCertificate(chainPath: chain, keyPath: key)
    case .selfSigned:
      try self.selfSigned.renewIfDue()
      return try ServerCertificate(chainPath: self.selfSigned.chainPath, keyPath: self.selfSigned.keyPath)
    case .proxy:
      if AccessGuard.isThisMachine(self.address.description) { return nil }
      throw WebServer.ListenFailure(
        reason: "passwords would cross the network unencrypted; behind a proxy, listen on 127.0.0.1")
    }
  }

  private func keepLoaded(_ certificate: ServerCertificate) async {
    let jobs: JobMonitor = self.monitor(noting: "keeping the former certificate")
    var lastDateProblem: String?
    let worker: Worker = Worker("loading the certificate", every: Self.certificateCheckInterval, startsAtOnce: true)
    await worker.run(reportingTo: jobs) { _ in
      defer {
        let problem: String? = certificate.dateProblem(at: .now)
        if let problem, problem != lastDateProblem { self.settings.note("clients will refuse this server: \(problem)") }
        lastDateProblem = problem
      }
      let isNew = try await LocalFile.onThread { try certificate.reload(at: .now) }
      if isNew { self.settings.note("loaded a new certificate, with the fingerprint \(certificate.fingerprint)") }
    }
  }

  private func keepRenewed() async {
    let jobs: JobMonitor = self.monitor(noting: "cannot renew the certificate")
    await Worker("renewing the certificate", every: Self.renewalCheckInterval).run(reportingTo: jobs) { _ in
      try await LocalFile.onThread { try self.selfSigned.renewIfDue() }
    }
  }

  /// Makes a monitor that logs each new error of a job after this text.
  private func monitor(noting text: String) -> JobMonitor {
    JobMonitor(describe: { ErrorText.sentence(for: $0) }) { event, _, error in
      if event == .failed { self.settings.note("\(text): \(error)") }
    }
  }
}
