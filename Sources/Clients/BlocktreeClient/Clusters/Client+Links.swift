// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// How a connection was made, and which side makes calls on it.
public enum ConnectionKind: String, Hashable, Sendable {
  /// The other side opened the connection, and makes calls.
  case accepted
  /// This side opened the connection, and makes calls.
  case dialled
  /// One side opened the connection at the request of the other side, which makes calls.
  case reversed
  /// One side opened the connection, and the other side keeps it to make calls later.
  case kept
  /// The connection goes through a third process, which cannot read the data.
  case relayed
}

/// An open connection of a process.
public struct ConnectionInfo: Hashable, Sendable {
  /// The process or user at the other end; nil for an anonymous caller.
  public var peer: String?
  public var kind: ConnectionKind
  /// Whether the other side makes the calls.
  public var isServing: Bool
  /// The address at the other end of the socket, which is the relay's if there is one.
  public var address: String
  /// The relay, if this side opened the connection through one.
  public var relay: String?
  public var age: Duration
  /// Bytes sent, including the overhead of TLS.
  public var sentByteCount: UInt64
  /// Bytes received, including the overhead of TLS.
  public var receivedByteCount: UInt64
  /// Round-trip time as measured by the kernel: to the relay, if there is one. Nil if unknown.
  public var roundTrip: Duration?
}

/// A connection that a process relays between two others.
public struct TunnelInfo: Hashable, Sendable {
  /// The process or user that requested it.
  public var caller: String
  /// The process at the other end.
  public var target: String
  public var age: Duration
  /// Bytes in both directions together.
  public var byteCount: UInt64
}

/// The connections of a process.
public struct ConnectionList: Hashable, Sendable {
  /// The path of the process that has these connections.
  public var process: String
  public var connections: [ConnectionInfo]
  public var tunnels: [TunnelInfo]
  /// Bytes that the process has relayed for others since it started.
  public var relayedByteCount: UInt64
}

extension Client {
  private static var listedConnectionsMax: Int { 8_192 }

  /// The open connections of a process. Only for the owner of the directory that contains its credential, and the owner
  /// of the root directory.
  ///
  /// - Parameter process: its path; nil for the process that answers.
  public func connections(of process: String? = nil) async throws -> ConnectionList {
    let list: @Sendable (NodeConnection, CallOptions) async throws -> (Blocktree_V1_ListLinksResponse, String) = {
      let client = Blocktree_V1_LinkService.Client(wrapping: $0.client)
      return (try await client.listLinks(.init(), options: $1), $0.peer.path.description)
    }
    guard let process else {
      return try Self.connectionList(try await self.core.callDefaultCluster(timeout: self.timeout, list))
    }
    var options = CallOptions.defaults
    options.timeout = self.timeout
    do {
      return try Self.connectionList(try await list(try await self.processConnection(to: process), options))
    } catch {
      throw try BlocktreeError(thrown: error)
    }
  }

  private static func connectionList(
    _ answer: (response: Blocktree_V1_ListLinksResponse, process: String)
  ) throws(BlocktreeError) -> ConnectionList {
    let (response, process) = answer
    guard response.links.count <= Self.listedConnectionsMax, response.tunnels.count <= Self.listedConnectionsMax else {
      throw BlocktreeError.malformedAnswer("links")
    }
    return ConnectionList(
      process: process,
      connections: try response.links.map { (link) throws(BlocktreeError) in try ConnectionInfo(link) },
      tunnels: response.tunnels.map {
        TunnelInfo(
          caller: $0.caller, target: $0.target, age: .milliseconds(Int64(clamping: $0.ageMs)),
          byteCount: $0.byteCount)
      }, relayedByteCount: response.relayedByteCount)
  }

  /// The connections that this client uses for its calls. For those of a process, use ``connections(of:)``.
  public func ownConnections() async -> [ConnectionInfo] {
    await self.core.shared.links.status().map { status in
      var info = ConnectionInfo(
        peer: status.peer?.description, kind: .dialled, isServing: status.peerMakesCalls,
        address: status.remoteSocketAddress,
        relay: nil, age: status.age, sentByteCount: status.sentByteCount,
        receivedByteCount: status.receivedByteCount, roundTrip: status.socketRoundTrip)
      switch status.kind {
      case .accepted: info.kind = .accepted
      case .dialled: info.kind = .dialled
      case .reversed: info.kind = .reversed
      case .keptForCalls: info.kind = .kept
      case .relayed(let via): (info.kind, info.relay) = (.relayed, via?.description)
      }
      return info
    }
  }
}

extension ConnectionInfo {
  fileprivate init(_ link: Blocktree_V1_Link) throws(BlocktreeError) {
    switch link.kind {
    case .accepted: self.kind = .accepted
    case .dialled: self.kind = .dialled
    case .reversed: self.kind = .reversed
    case .kept: self.kind = .kept
    case .relayed: self.kind = .relayed
    case .unspecified, .UNRECOGNIZED: throw BlocktreeError.malformedAnswer("kind")
    }
    self.peer = link.peer.isEmpty ? nil : link.peer
    self.isServing = link.isServing
    self.address = link.address
    self.relay = link.relay.isEmpty ? nil : link.relay
    self.age = .milliseconds(Int64(clamping: link.ageMs))
    self.sentByteCount = link.sentByteCount
    self.receivedByteCount = link.receivedByteCount
    self.roundTrip = link.roundTripUs == 0 ? nil : .microseconds(Int64(clamping: link.roundTripUs))
  }
}
