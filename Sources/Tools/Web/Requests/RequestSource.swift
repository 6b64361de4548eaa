// SPDX-License-Identifier: Apache-2.0

private import Glibc
package import HTTPTypes
package import NIOCore

/// Finds out who sent a request over HTTPS, and to which host.
package enum RequestSource: Sendable {
  /// The peer is the caller. Headers of proxies are ignored, because the caller can forge them.
  case peer
  /// The peer is a proxy. `host` is the public name of the server; nil to take it from the request.
  case proxy(host: String?)

  /// Nil if the request is malformed.
  package func head(of request: HTTPRequest, from peer: SocketAddress?) -> RequestHead? {
    guard var head = RequestHead(request) else { return nil }
    (head.scheme, head.source) = ("https", Self.name(of: peer))
    if case .proxy(let host) = self {
      // Only the last value comes from the proxy.
      func forwarded(_ name: String) -> String? {
        let field = request.headerFields.last { $0.name.canonicalName == "x-forwarded-\(name)" }
        return field?.value.split(separator: ",").last.map { String($0.trimmed) }
      }
      head.source = Self.name(of: forwarded("for").flatMap { try? SocketAddress(ipAddress: $0, port: 0) } ?? peer)
      head.headers["host"] = host ?? forwarded("host") ?? head.headers["host"]
      if forwarded("proto")?.lowercased() == "http" { head.scheme = "http" }
    }
    return head.headers["host"].flatMap { HostAndPort($0) }.map { _ in head }
  }

  /// The name by which limits count a caller. For IPv6 it is the /64 network, which one machine can own.
  static func name(of address: SocketAddress?) -> String {
    let text = address?.ipAddress ?? ""
    var bytes = [UInt8](repeating: 0, count: 16)
    guard inet_pton(AF_INET6, text, &bytes) == 1 else { return text }
    let isMappedIPv4 = bytes.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255])
    return (isMappedIPv4 ? bytes.suffix(4) : bytes.prefix(8)).map { String($0) }.joined(separator: ".")
  }
}
