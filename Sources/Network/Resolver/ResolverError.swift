// SPDX-License-Identifier: Apache-2.0

/// Why a lookup found no addresses.
package enum ResolverError: Error, Hashable, Sendable {
  /// The text is not a valid DNS name. No server was asked.
  case malformedName(String)
  /// The text is not `address:port`, or there are more servers than ``ResolverConfiguration/serverCountMax``.
  case malformedServer(String)
  /// The name does not exist, or has neither services nor addresses.
  case notFound(DNSName)
  /// DNS says that the service is not offered under this name. (RFC 2782: the target is ".".)
  case notOffered(DNSName)
  /// No server answered in time.
  case noAnswer(DNSName)
  /// The servers were unreachable, refused the query, or failed. The reason is the text of c-ares, for people.
  case failed(DNSName, reason: String)
  /// The maximum number of lookups is in progress.
  case busy
  /// This machine lacks a resource: memory, descriptors, or a thread.
  case unavailable(reason: String)
}

extension ResolverError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .malformedName(let text): "\"\(text)\" is no DNS name"
    case .malformedServer(let text): "\"\(text)\" is no DNS server: it takes the form address:port"
    case .notFound(let name): "DNS has no nodes and no addresses for \(name)"
    case .notOffered(let name): "DNS says that \(name) does not offer the service"
    case .noAnswer(let name): "no DNS server answered in time when asked for \(name)"
    case .failed(let name, let reason): "DNS did not say where \(name) is: \(reason)"
    case .busy: "too many names are being looked up at once"
    case .unavailable(let reason): "cannot look names up: \(reason)"
    }
  }
}
