// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOPosix
internal import Transport
internal import Trust

/// Opens a local port that leads to one process of the domain, for programs that cannot reach it themselves.
///
/// The port relays the bytes of TLS connections between these programs and the process, and cannot decrypt them. If the
/// process moves, new connections find it at its new address.
package struct PortForwarder: Sendable {
  /// An open port, and its target process.
  package struct Port: Hashable, Sendable {
    package let host: String
    package let number: Int
    /// The path of the process.
    package let process: String
    /// The name in the certificate of the process. TLS clients must check this name instead of the host.
    package let tlsName: String

    /// `host:port`.
    package var address: String {
      let host = self.host.contains(":") ? "[\(self.host)]" : self.host
      return "\(host):\(self.number)"
    }
  }

  /// The port cannot be opened, for example because it is in use or needs more rights.
  package struct CannotListen: Error {
    /// The error text of the system.
    package let reason: String
  }

  /// The maximum number of open connections. Further ones are closed at once.
  package static let connectionCountMax = 256
  /// How long a connection waits for a process that is restarting.
  private static let reconnectTimeout = Duration.seconds(10)
  private static let retryPause = Duration.milliseconds(250)

  private let client: Client
  private let targetProcess: TreePath

  /// - Parameter process: the path of the process.
  package init(_ client: Client, to process: String) throws(BlocktreeError) {
    self.client = client
    let path = try client.treePath(process)
    do { self.targetProcess = try TreePath(parsing: path) } catch { throw .invalidPath(error.rawValue, path: path) }
  }

  /// Opens the port, calls `body`, and closes the port and all its connections when `body` returns.
  ///
  /// - Parameters:
  ///   - host: the local address to listen on.
  ///   - port: 0 for any free port.
  ///   - failed: called with the reason when a connection is closed because it did not reach the process.
  /// - Throws: ``BlocktreeError`` if the process does not exist or cannot be reached, before the port is opened;
  ///   ``CannotListen``; the errors of `body`.
  package func withPort<Result>(
    at host: String = "127.0.0.1", _ port: Int = 0, failed: @escaping @Sendable (BlocktreeError) -> Void,
    _ body: (Port) async throws -> Result
  ) async throws -> Result {
    _ = try await self.client.processConnection(to: self.targetProcess.description)
    let accepted = OpenChannels(countMax: Self.connectionCountMax)
    let (arrivals, arrive) = AsyncStream.makeStream(of: Splice.End.self)
    let listener = try await self.listen(at: host, port) { channel in
      guard accepted.add(channel) else {
        failed(Self.tooManyConnections)
        throw Self.tooManyConnections
      }
      arrive.yield(try Splice.End(channel))
    }
    defer {
      listener.close(promise: nil)
      for channel in accepted.stopAdding() { channel.close(promise: nil) }
    }
    let address = listener.localAddress
    let open = Port(
      host: address?.ipAddress ?? host, number: address?.port ?? port, process: self.targetProcess.description,
      tlsName: DomainPath(domain: self.client.profile.root.domain, path: self.targetProcess).dnsName)
    return try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        await withDiscardingTaskGroup { group in
          for await end in arrivals { group.addTask { await self.join(end, failed) } }
        }
      }
      defer { group.cancelAll() }
      return try await body(open)
    }
  }

  private func listen(
    at host: String, _ port: Int, _ accept: @escaping @Sendable (any Channel) throws -> Void
  ) async throws(CannotListen) -> any Channel {
    let bootstrap = ServerBootstrap(group: self.client.eventLoop)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      // Do not read before the connection to the process is open.
      .childChannelOption(.autoRead, value: false)
      .childChannelOption(.allowRemoteHalfClosure, value: true)
      .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
      .childChannelInitializer { channel in channel.eventLoop.makeCompletedFuture { try accept(channel) } }
    do { return try await bootstrap.bind(host: host, port: port).get() } catch {
      throw CannotListen(reason: ReadableErrorText.of(error))
    }
  }

  /// Connects an accepted connection to the process.
  private func join(_ near: Splice.End, _ failed: @Sendable (BlocktreeError) -> Void) async {
    do {
      let far = try await self.connectToProcess()
      Splice { _ in }.join(near, far)
    } catch {
      near.channel.close(promise: nil)
      // Cancellation is not a failure: the port is being closed.
      if let error = try? BlocktreeError(thrown: error) { failed(error) }
    }
  }

  private func connectToProcess() async throws -> Splice.End {
    let deadline = ContinuousClock.now + Self.reconnectTimeout
    var isRepeated = false
    while true {
      do {
        let channel = try await self.client.byteStream(to: self.targetProcess, refresh: isRepeated)
        return try await channel.eventLoop.submit {
          try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
          return try Splice.End(channel)
        }.get()
      } catch {
        let error = try BlocktreeError(thrown: error)
        guard [.unavailable, .deadlineExceeded].contains(error.code), .now < deadline else { throw error }
      }
      isRepeated = true
      try await Task.sleep(for: Self.retryPause)
    }
  }

  private static let tooManyConnections = BlocktreeError(
    code: .resourceExhausted, reason: .limitReached, message: "\(connectionCountMax) connections are open already")
}
