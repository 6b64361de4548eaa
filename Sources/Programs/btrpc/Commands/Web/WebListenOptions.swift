// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
private import Glibc
internal import Signals
internal import Support
internal import Trees
internal import Web

/// `btrpc web --listen`
struct WebListenOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Serve the users with a login over HTTPS, at this address; :PORT for all IPv4 addresses (IPv6 if there are none).",
      valueName: "host:port"))
  var listen: String?

  @Option(
    help: ArgumentHelp(
      "The certificate chain in PEM, reloaded when it changes (default: a self-signed one).", valueName: "file"),
    completion: .file())
  var certificate: String?

  @Option(help: ArgumentHelp("The certificate's private key in PEM.", valueName: "file"), completion: .file())
  var key: String?

  @Flag(help: "Serve plain HTTP on the loopback interface, for a proxy that adds HTTPS.")
  var behindProxy: Bool = false

  @Option(help: ArgumentHelp("The address at which users reach the server.", valueName: "https://host"))
  var url: String?

  @OptionGroup var storeOptions: LoginStoreOptions

  private struct Report: Encodable {
    var url: String
    var webDAV: [String: String]
    var listen: String
    var certificate: String?
    var fingerprint: String?
  }

  /// Nil without `--listen`.
  var address: HostAndPort? {
    guard let listen, listen.hasPrefix(":") else { return self.listen.flatMap { HostAndPort($0) } }
    let host: HostAndPort = HostAndPort(host: self.behindProxy ? "127.0.0.1" : PublicServer.defaultHost, port: nil)
    return HostAndPort("\(host)\(listen)")
  }

  func validate() throws {
    guard self.listen != nil else {
      let values: [String?] = [self.certificate, self.key, self.url, self.storeOptions.logins]
      if !self.behindProxy, values.allSatisfy({ $0 == nil }) { return }
      throw ValidationError("--certificate, --key, --behind-proxy, --url and --logins need --listen.")
    }
    guard self.address?.port != nil else {
      throw ValidationError("--listen takes HOST:PORT or :PORT, with an IPv6 address in brackets.")
    }
    guard (self.certificate == nil) == (self.key == nil) else { throw ValidationError("Give --certificate and --key.") }
    if self.behindProxy, self.certificate != nil { throw ValidationError("Give --certificate or --behind-proxy.") }
    if let url, HostAndPort(httpsURL: url) == nil {
      throw ValidationError("--url takes https://HOST or https://HOST:PORT, without a path.")
    }
  }

  /// Serves until a signal arrives.
  func serve(on address: HostAndPort, _ options: GlobalOptions, client: ClientConfiguration, isReadOnly: Bool)
    async throws
  {
    let store = try self.storeOptions.enterStore()
    var settings = PublicServer.Settings(store: store, client: client, note: CommandOutput.printNote)
    if self.behindProxy { settings.encryption = .proxy }
    if let certificate, let key { settings.encryption = .files(chain: certificate, key: key) }
    settings.publicAddress = self.url.flatMap(HostAndPort.init(httpsURL:))
    settings.isReadOnly = isReadOnly
    settings.loadProfile = { directory in
      var options = options
      options.profile = directory
      return try options.loadProfile()
    }
    await Thumbnails.start(note: CommandOutput.printNote)
    let server = PublicServer(listeningOn: address, settings)
    // Without a terminal, SIGHUP comes from a tool that has renewed the certificate.
    let hasTerminal: Bool = isatty(STDERR_FILENO) == 1
    let signals = Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP])
    try await race {
      do {
        // The server also works if standard output is closed.
        try await server.run { try? self.print($0, store, json: options.json) }
      } catch let error as WebServer.ListenFailure {
        throw CommandFailure("cannot listen on \(address): \(error.reason)")
      }
    } against: {
      for await number in signals where number != SIGHUP || hasTerminal { return }
    }
  }

  private func print(_ status: PublicServer.Status, _ store: LoginStore, json: Bool) throws {
    if status.loginCount == 0 {
      CommandOutput.printNote("\(store.directory) has no logins yet; add them with 'btrpc login add USER'")
    }
    let (page, webDAV) = ("\(status.origin)/", "\(status.origin)/dav/")
    if json {
      try JSONOutput.print(
        Report(
          url: page, webDAV: ["url": webDAV], listen: status.listeningAddress.description,
          certificate: status.certificatePath, fingerprint: status.fingerprint))
    } else {
      var lines = ["For browsers: \(page)", "For file managers, by WebDAV: \(webDAV)"]
      if self.behindProxy {
        lines = ["Let the proxy forward to http://\(status.listeningAddress)"] + (self.url == nil ? [] : lines)
      } else if self.certificate == nil, let fingerprint = status.fingerprint {
        lines += ["The certificate is self-signed. Accept it if it has this SHA-256 fingerprint:", "  \(fingerprint)"]
      }
      for line in lines { try CommandOutput.printLine(line) }
    }
    try CommandOutput.flush()
  }
}
