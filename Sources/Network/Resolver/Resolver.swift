// SPDX-License-Identifier: Apache-2.0

internal import Support

/// The servers and timeouts of lookups.
package struct ResolverConfiguration: Hashable, Sendable {
  /// Maximum number of servers in this configuration. The system's own servers are not limited.
  package static let serverCountMax = 8

  /// The servers to query. Empty for those of the system, in `/etc/resolv.conf`.
  package var servers: [NameServer] = []
  /// Whether to look for addresses in `/etc/hosts` first. Nil for the system's setting; but if ``servers`` is not
  /// empty, nil means no.
  package var readsHostsFile: Bool?
  /// Timeout of the whole lookup, including all its queries.
  package var lookupTimeout: Duration = .seconds(10)
  /// Timeout of the first query to each server. It may double with each retry.
  package var attemptTimeout: Duration = .seconds(2)
  /// Number of queries to each server.
  package var attemptCount = 3

  package init() {}

  /// Parses a list of servers separated by commas; see ``NameServer/init(parsing:)``.
  package static func commaSeparatedServers(parsing text: String) throws(ResolverError) -> [NameServer] {
    var servers: [NameServer] = []
    for part in text.split(separator: ",") {
      guard servers.count < Self.serverCountMax else { throw .malformedServer(String(part.prefix(64))) }
      servers.append(try NameServer(parsing: String(part.filter { $0 != " " })))
    }
    return servers
  }
}

/// An address from DNS, with a port.
package struct ResolvedAddress: Hashable, Sendable {
  /// An IPv4 or IPv6 address as text without brackets, including its zone if it has one.
  package let ipAddress: String
  /// 1 to 65,535.
  package let port: UInt16

  package init(host: String, port: UInt16) {
    self.ipAddress = host
    self.port = port
  }
}

/// Finds the addresses of a domain's processes in DNS. All copies share one limit of concurrent lookups.
///
/// The results are only hints, because DNS answers can be forged. A process at such an address must prove its identity.
package struct Resolver: Sendable {
  /// The service name of the SRV records, which precedes the domain name.
  package static let service = "_blocktree._tcp"
  /// The port to use without SRV records.
  package static let defaultPort: UInt16 = 7777
  /// Maximum number of SRV records that are used. An answer could have thousands.
  package static let recordCountMax = 256
  /// Maximum number of targets that are looked up.
  package static let targetCountMax = 16
  /// Maximum number of addresses in a result.
  package static let addressCountMax = 64
  /// Maximum number of concurrent lookups, because each one has a thread.
  package static let lookupCountMax = 8

  private final class LookupCounter: Sendable {
    let running = Mutex(0)
  }

  private let configuration: ResolverConfiguration
  /// Counts the running lookups of all copies of this resolver.
  private let runningLookupCounter = LookupCounter()

  package init(_ configuration: ResolverConfiguration = ResolverConfiguration()) {
    self.configuration = configuration
  }

  /// The addresses of the targets in the SRV records of `_blocktree._tcp.<name>`, in the order of RFC 2782. Without
  /// such records, the addresses of the name itself, with ``defaultPort``. Never empty.
  ///
  /// Targets without an address are skipped if another target has one. Cancelling the task soon ends the lookup with
  /// `CancellationError`. When this returns, all resources of the lookup have been freed.
  ///
  /// - Parameter random: chooses among targets of equal priority.
  /// - Throws: ``ResolverError``, `CancellationError`.
  package func processAddresses(
    of name: DNSName, using random: inout some RandomNumberGenerator
  ) async throws -> [ResolvedAddress] {
    // The thread cannot use the caller's generator, so it gets a seed from it for its own.
    let seed = random.next()
    let question = LookupRequest(name: name, service: try name.serviceName(Self.service), defaultPort: Self.defaultPort)
    try Task.checkCancellation()
    let isFree = self.runningLookupCounter.running.withLock { count in
      guard count < Self.lookupCountMax else { return false }
      count += 1
      return true
    }
    guard isFree else { throw ResolverError.busy }
    defer { self.runningLookupCounter.running.withLock { $0 -= 1 } }
    let cancellation = try LookupCancellation()
    let configuration = self.configuration
    let result: Result<[ResolvedAddress], LookupFailure> = await withTaskCancellationHandler {
      // Resuming the continuation is the last action of the thread.
      await withCheckedContinuation { continuation in
        let isStarted = WorkerThread.start {
          let result = Result { () throws(LookupFailure) in
            try Lookup.run(question, configuration, seed: seed, cancellation)
          }
          continuation.resume(returning: result)
        }
        if !isStarted {
          continuation.resume(returning: .failure(.error(.unavailable(reason: "there is no thread left"))))
        }
      }
    } onCancel: {
      cancellation.cancel()
    }
    switch result {
    case .success(let addresses): return addresses
    case .failure(.cancelled): throw CancellationError()
    case .failure(.error(let error)): throw error
    }
  }
}

/// The names and the port of a lookup.
struct LookupRequest: Sendable {
  let name: DNSName
  /// The name of the SRV records.
  let service: DNSName
  let defaultPort: UInt16
}

/// Why a lookup ended without an answer.
enum LookupFailure: Error {
  case cancelled
  case error(ResolverError)
}
