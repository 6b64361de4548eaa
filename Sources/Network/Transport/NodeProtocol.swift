// SPDX-License-Identifier: Apache-2.0

/// The number of the protocol between nodes. Nodes with different numbers refuse each other, and our clients refuse
/// nodes with a lower number than their own.
///
/// TLS negotiates the number, as the ALPN name of HTTP/2. So both sides know it before the first call, even on an early
/// connection. A dialer offers its own number and plain `h2`. A server prefers any number up to its own.
package enum NodeProtocol {
  /// Raise it when the calls between nodes or a stored format change, at most once in a release. The Python and Go
  /// packages have the number, too.
  package static let current: Int = 2

  /// The metadata with the number in each answer of a node, for clients whose gRPC library hides TLS.
  package static let headerName: String = "blocktree-protocol"

  /// The number of a peer that has only offered `h2`.
  static let unannounced: Int = 1

  static func alpnName(_ number: Int) -> String { number == Self.unannounced ? "h2" : "blocktree/\(number)" }

  /// The names that a server accepts, in the order of its preference.
  static func alpnNames(upTo number: Int) -> [String] { (Self.unannounced...number).reversed().map(Self.alpnName) }
}
