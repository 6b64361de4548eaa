// SPDX-License-Identifier: Apache-2.0

private import CAres
private import Glibc

/// One lookup, on its own thread: first the services, then the addresses of all targets at once.
///
/// c-ares calls back only while one of its functions is being called. So everything runs on that thread.
final class Lookup {
  /// The result of the query for services.
  private enum ServiceQueryResult {
    case waiting
    case records([ServiceRecord])
    /// The only record says that the service is not offered.
    case notOffered
    case failed(status: Int32)
  }

  /// The addresses of one target. c-ares gets a pointer to it with the query, and returns that with the answer.
  private final class Target {
    let name: DNSName
    let port: UInt16
    /// Nil until there is an answer.
    var status: Int32?
    var addresses: [ResolvedAddress] = []

    init(name: DNSName, port: UInt16) {
      self.name = name
      self.port = port
    }
  }

  private let request: LookupRequest
  private var services = ServiceQueryResult.waiting
  private var targets: [Target] = []
  /// The sockets of c-ares, and the events that it waits for.
  private var polledSockets: [Int32: Int16] = [:]

  private init(_ question: LookupRequest) {
    self.request = question
  }

  /// Performs a lookup, and blocks until it ends.
  static func run(
    _ question: LookupRequest, _ configuration: ResolverConfiguration, seed: UInt64, _ cancellation: LookupCancellation
  ) throws(LookupFailure) -> [ResolvedAddress] {
    let deadline = ContinuousClock.now + configuration.lookupTimeout
    let lookup = Lookup(question)
    // c-ares has pointers to `lookup` and its targets. It uses them only while one of its functions runs, until the end
    // of `ares_destroy`. Keep the objects alive until then.
    return try withExtendedLifetime(lookup) { () throws(LookupFailure) in
      let channel = try lookup.makeChannel(configuration)
      // `ares_destroy` calls back for each query that has no answer yet.
      defer { ares_destroy(channel) }
      return try lookup.run(on: channel, seed: seed, deadline: deadline, cancellation)
    }
  }

  private func run(
    on channel: ares_channel, seed: UInt64, deadline: ContinuousClock.Instant, _ cancellation: LookupCancellation
  ) throws(LookupFailure) -> [ResolvedAddress] {
    self.querySRVRecords(on: channel)
    do {
      try self.wait(on: channel, until: deadline, cancellation) {
        if case .waiting = self.services { false } else { true }
      }
    } catch .error(.noAnswer) {
      // No DNS server answered in time. Continue, because the name may be in the hosts file.
    }
    var failure: Int32?
    switch self.services {
    case .waiting, .failed(status: DNS_ETIMEOUT): return try self.answerFromHostsFile(on: channel)
    case .notOffered: throw .error(.notOffered(self.request.name))
    case .records(let records):
      var random = SplitMix(state: seed)
      self.targets = Self.targets(ServiceRecord.ordered(records, using: &random))
    case .failed(let status):
      // Some servers do not know SRV records, or refuse such queries.
      failure = Self.meansNotFound(status) ? nil : status
      self.targets = [Target(name: self.request.name, port: self.request.defaultPort)]
    }
    for target in self.targets { self.askForAddresses(of: target, on: channel) }
    do {
      try self.wait(on: channel, until: deadline, cancellation) {
        self.targets.allSatisfy { $0.status != nil }
      }
    } catch .error(.noAnswer) {
      // Continue with the targets whose addresses have arrived.
    }
    return try self.collectAddresses(failure)
  }

  /// The addresses of the name in the hosts file, which c-ares returns at once.
  private func answerFromHostsFile(on channel: ares_channel) throws(LookupFailure) -> [ResolvedAddress] {
    let target = Target(name: self.request.name, port: self.request.defaultPort)
    self.targets = [target]
    self.askForAddresses(of: target, on: channel)
    guard target.status == DNS_SUCCESS else { throw .error(.noAnswer(self.request.name)) }
    return try self.collectAddresses(nil)
  }

  /// The targets of the records, without duplicates.
  private static func targets(_ records: [ServiceRecord]) -> [Target] {
    var targets: [Target] = []
    for record in records where targets.count < Resolver.targetCountMax {
      if targets.contains(where: { $0.name == record.target && $0.port == record.port }) { continue }
      targets.append(Target(name: record.target, port: record.port))
    }
    return targets
  }

  /// The addresses of all targets, or the error of the lookup.
  ///
  /// - Parameter failure: the error of the query for services, if any.
  private func collectAddresses(_ failure: Int32?) throws(LookupFailure) -> [ResolvedAddress] {
    var addresses: [ResolvedAddress] = []
    for address in self.targets.flatMap(\.addresses) where !addresses.contains(address) {
      guard addresses.count < Resolver.addressCountMax else { break }
      addresses.append(address)
    }
    guard addresses.isEmpty else { return addresses }
    let name = self.request.name
    // A server that did not answer may know the name. So its error takes precedence over "not found".
    let failures = ([failure] + self.targets.map { $0.status ?? DNS_ETIMEOUT }).compactMap { $0 }
    guard let worst = failures.first(where: { !Self.meansNotFound($0) }) else { throw .error(.notFound(name)) }
    throw .error(Self.error(worst, name))
  }

  private static func meansNotFound(_ status: Int32) -> Bool { status == DNS_ENOTFOUND || status == DNS_ENODATA }

  private static func error(_ status: Int32, _ name: DNSName) -> ResolverError {
    switch status {
    case DNS_ETIMEOUT: .noAnswer(name)
    case DNS_ENOMEM: .unavailable(reason: self.text(status))
    default: .failed(name, reason: self.text(status))
    }
  }

  /// The text for a status of c-ares: a string that is never freed.
  private static func text(_ status: Int32) -> String { String(cString: ares_strerror(status)) }

  // MARK: Queries

  private func querySRVRecords(on channel: ares_channel) {
    let argument = Unmanaged.passUnretained(self).toOpaque()
    // The class and type numbers are from RFC 1035 and RFC 2782.
    ares_query(
      channel, self.request.service.description, 1, 33,
      { argument, status, _, bytes, count in
        guard let argument else { return }
        let lookup = Unmanaged<Lookup>.fromOpaque(argument).takeUnretainedValue()
        guard status == DNS_SUCCESS, let bytes, count > 0 else {
          lookup.services = .failed(status: status == DNS_SUCCESS ? DNS_ENODATA : status)
          return
        }
        lookup.services = Lookup.services(UnsafeBufferPointer(start: bytes, count: Int(count)))
      }, argument)
  }

  /// Decodes an answer with SRV records.
  private static func services(_ answer: UnsafeBufferPointer<UInt8>) -> ServiceQueryResult {
    var first: UnsafeMutablePointer<ares_srv_reply>?
    let status = ares_parse_srv_reply(answer.baseAddress, Int32(answer.count), &first)
    guard status == DNS_SUCCESS else { return .failed(status: status) }
    // The list must be freed here, so everything taken from it is copied.
    defer { ares_free_data(first) }
    var records: [ServiceRecord] = []
    var count = 0
    var next = first
    while let record = next?.pointee, count < Resolver.recordCountMax {
      next = record.next
      count += 1
      guard let host = record.host, record.port > 0 || host.pointee == 0 else { continue }
      let target = String(cString: host)
      // RFC 2782: "." means that the service is not available.
      if target.isEmpty || target == "." {
        if count == 1, next == nil { return .notOffered }
        continue
      }
      // Skip invalid names; the other records may be valid.
      guard let name = try? DNSName(parsing: target) else { continue }
      records.append(
        ServiceRecord(priority: record.priority, weight: record.weight, port: record.port, target: name))
    }
    return records.isEmpty ? .failed(status: DNS_ENODATA) : .records(records)
  }

  private func askForAddresses(of target: Target, on channel: ares_channel) {
    var hints = ares_addrinfo_hints()
    hints.ai_family = AF_UNSPEC
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    // Pass the name without a dot at the end, because names in the hosts file have none.
    ares_getaddrinfo(
      channel, target.name.description, nil, &hints,
      { argument, status, _, result in
        // The result must be freed here, even after some failures.
        defer { if let result { ares_freeaddrinfo(result) } }
        guard let argument else { return }
        let target = Unmanaged<Target>.fromOpaque(argument).takeUnretainedValue()
        target.status = status
        guard status == DNS_SUCCESS else { return }
        var next = result?.pointee.nodes
        while let node = next?.pointee, target.addresses.count < Resolver.addressCountMax {
          next = node.ai_next
          if let host = Lookup.ipAddress(node) {
            target.addresses.append(ResolvedAddress(host: host, port: target.port))
          }
        }
        if target.addresses.isEmpty { target.status = DNS_ENODATA }
      }, Unmanaged.passUnretained(target).toOpaque())
  }

  private static func ipAddress(_ node: ares_addrinfo_node) -> String? {
    guard let address = node.ai_addr, [AF_INET, AF_INET6].contains(node.ai_family) else { return nil }
    var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    // `ai_addr` points to `ai_addrlen` bytes that belong to the list.
    guard
      getnameinfo(
        address, node.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST) == 0
    else { return nil }
    return String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  // MARK: Waiting

  /// Runs c-ares until a condition holds.
  private func wait(
    on channel: ares_channel, until deadline: ContinuousClock.Instant, _ cancellation: LookupCancellation,
    isOver: () -> Bool
  ) throws(LookupFailure) {
    while !isOver() {
      if cancellation.isCancelled { throw .cancelled }
      let left = deadline - .now
      guard left > .zero else { throw .error(.noAnswer(self.request.name)) }
      var polled = self.polledSockets.map { pollfd(fd: $0.key, events: $0.value, revents: 0) }
      polled.append(pollfd(fd: cancellation.descriptor, events: Int16(POLLIN), revents: 0))
      let count = poll(&polled, nfds_t(polled.count), Self.pollTimeout(channel, atMost: left))
      if count < 0, errno != EINTR { throw .error(.unavailable(reason: String(cString: strerror(errno)))) }
      guard count > 0 else {
        // Let c-ares handle its timeouts.
        ares_process_fd(channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD)
        continue
      }
      for socket in polled.dropLast() where socket.revents != 0 {
        // An earlier call may have closed this socket.
        guard let events = self.polledSockets[socket.fd] else { continue }
        // Report errors as events that c-ares waits for, so that it notices them when it reads or writes.
        let failed = socket.revents & Int16(POLLERR | POLLHUP | POLLNVAL) != 0
        let isReadable = events & Int16(POLLIN) != 0 && (failed || socket.revents & Int16(POLLIN) != 0)
        let isWritable = events & Int16(POLLOUT) != 0 && (failed || socket.revents & Int16(POLLOUT) != 0)
        ares_process_fd(
          channel, isReadable ? socket.fd : ARES_SOCKET_BAD, isWritable ? socket.fd : ARES_SOCKET_BAD)
      }
    }
  }

  /// How long to wait: until the end of the lookup, or until c-ares must retry a query.
  private static func pollTimeout(_ channel: ares_channel, atMost left: Duration) -> Int32 {
    // Without a limit from the caller, `ares_timeout` returns `storage` or null.
    var storage = timeval()
    let next = withUnsafeMutablePointer(to: &storage) { storage in
      ares_timeout(channel, nil, storage).map { next in
        Duration.seconds(Int64(next.pointee.tv_sec)) + .microseconds(Int64(next.pointee.tv_usec))
      }
    }
    return self.milliseconds(min(left, next ?? left))
  }

  /// Rounded up, and at least 1, because 0 would not wait at all.
  private static func milliseconds(_ duration: Duration) -> Int32 {
    let (seconds, attoseconds) = duration.components
    guard seconds < 1_000_000 else { return 1_000_000_000 }
    return Int32(clamping: max(seconds * 1000 + attoseconds / 1_000_000_000_000_000 + 1, 1))
  }

  // MARK: The channel

  private func makeChannel(_ configuration: ResolverConfiguration) throws(LookupFailure) -> ares_channel {
    guard Self.libraryStatus == DNS_SUCCESS else {
      throw .error(.unavailable(reason: Self.text(Self.libraryStatus)))
    }
    var options = ares_options()
    options.flags = Int32(ARES_FLAG_NOSEARCH | ARES_FLAG_EDNS)
    // The largest size that passes all networks unfragmented (DNS flag day 2020). Longer answers use TCP.
    options.ednspsz = 1232
    options.timeout = Self.milliseconds(configuration.attemptTimeout)
    options.tries = Int32(clamping: max(configuration.attemptCount, 1))
    options.sock_state_cb = { argument, socket, readable, writable in
      guard let argument else { return }
      let lookup = Unmanaged<Lookup>.fromOpaque(argument).takeUnretainedValue()
      let events = (readable != 0 ? Int16(POLLIN) : 0) | (writable != 0 ? Int16(POLLOUT) : 0)
      // Without events, the socket is about to be closed.
      lookup.polledSockets[socket] = events == 0 ? nil : events
    }
    options.sock_state_cb_data = Unmanaged.passUnretained(self).toOpaque()
    // All names are absolute, so do not try the system's search domains. Old versions of c-ares do not fully support
    // the flag for this, but the empty list works with all versions.
    options.ndomains = 0
    var mask =
      ARES_OPT_FLAGS | ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_SOCK_STATE_CB | ARES_OPT_EDNSPSZ
      | ARES_OPT_DOMAINS
    var channel: ares_channel?
    // "f" is the hosts file, "b" is DNS. c-ares copies the string before it returns.
    let readsHosts = configuration.readsHostsFile ?? false
    var lookups = (readsHosts ? "fb" : "b").utf8CString.map { $0 }
    let status = lookups.withUnsafeMutableBufferPointer { lookups in
      if configuration.readsHostsFile != nil || !configuration.servers.isEmpty {
        options.lookups = lookups.baseAddress
        mask |= ARES_OPT_LOOKUPS
      }
      return ares_init_options(&channel, &options, mask)
    }
    guard status == DNS_SUCCESS, let channel else { throw .error(.unavailable(reason: Self.text(status))) }
    if !configuration.servers.isEmpty {
      let text = configuration.servers.map(\.description).joined(separator: ",")
      let status = ares_set_servers_ports_csv(channel, text)
      guard status == DNS_SUCCESS else {
        ares_destroy(channel)
        throw .error(.unavailable(reason: Self.text(status)))
      }
    }
    return channel
  }

  /// Initialised once per process, because concurrent calls are not allowed.
  private static let libraryStatus = ares_library_init(ARES_LIB_INIT_ALL)
}

/// A seeded random number generator (Steele, Lea, Flood: "Fast Splittable Pseudorandom Number Generators", 2014). It
/// only orders targets, and need not be secure.
private struct SplitMix: RandomNumberGenerator {
  var state: UInt64

  mutating func next() -> UInt64 {
    self.state &+= 0x9e37_79b9_7f4a_7c15
    var value = self.state
    value = (value ^ (value >> 30)) &* 0xbf58_476d_1ce4_e5b9
    value = (value ^ (value >> 27)) &* 0x94d0_49bb_1331_11eb
    return value ^ (value >> 31)
  }
}
