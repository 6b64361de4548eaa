// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Logging
internal import NIOCore
internal import Support

/// The local socket through which `btnode health` asks a running node for its status.
///
/// The node's TCP port would not do: its address may come from options that only the node has seen, and a node that
/// waits for its parent cluster does not listen yet. The socket is abstract, so it also works on a full disk. Its name
/// has the device and inode of the node's directory, so a node in another directory cannot answer.
///
/// The node sends its status and closes the connection. It sends nothing while it starts or stops.
package final class HealthSocket: Sendable {
  private static let timeoutSeconds: Int = 5
  private static let backlog: Int32 = 16
  private static let statusByteCountMax: Int = 16 << 10
  private static let socketType: Int32 = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)

  /// Nil while the node starts.
  private let status: Mutex<String?> = Mutex(nil)

  private static func address(of directory: NodeDirectory) throws -> (SocketAddress, owner: uid_t) {
    var status: stat = stat()
    guard stat(directory.path, &status) == 0 else { throw UnfinishedRestore.error(forMissingNodeAt: directory.path) }
    return (try SocketAddress(unixDomainSocketPath: "\0btnode/\(status.st_dev)/\(status.st_ino)"), status.st_uid)
  }

  // MARK: Answering

  func setStatus(_ status: String) { self.status.withLock { $0 = status } }

  /// Listens, and returns the task that answers until it is cancelled. Nil if the socket cannot be made.
  func start(
    in directory: NodeDirectory, _ eventLoops: any EventLoopGroup, _ end: StopOrRestartRequest, logger: Logger
  ) -> Task<Void, Never>? {
    guard let (address, _) = try? Self.address(of: directory) else { return nil }
    let listener: Int32 = socket(AF_UNIX, Self.socketType, 0)
    guard listener >= 0, address.withSockAddr({ bind(listener, $0, socklen_t($1)) }) == 0,
      listen(listener, Self.backlog) == 0
    else {
      let reason: String = String(cString: strerror(errno))
      logger.notice("cannot open the socket for 'btnode health'", metadata: ["error": "\(reason)"])
      if listener >= 0 { close(listener) }
      return nil
    }
    return Task {
      await withTaskCancellationHandler {
        while !Task.isCancelled { await self.answerNext(listener, eventLoops, end) }
      } onCancel: {
        // This ends a blocked `accept`.
        shutdown(listener, Int32(SHUT_RDWR))
      }
      close(listener)
    }
  }

  private func answerNext(_ listener: Int32, _ eventLoops: any EventLoopGroup, _ end: StopOrRestartRequest) async {
    let connection: Int32 = await withCheckedContinuation { continuation in
      let isStarted: Bool = WorkerThread.start { continuation.resume(returning: accept(listener, nil, nil)) }
      if !isStarted { continuation.resume(returning: -1) }
    }
    guard connection >= 0 else {
      // The node may be out of descriptors or threads.
      try? await Task.sleep(for: .seconds(1))
      return
    }
    defer { close(connection) }
    await eventLoops.waitUntilResponsive()
    guard end.reason != .stop, let status: String = self.status.withLock({ $0 }) else { return }
    send(connection, status, status.utf8.count, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
  }

  // MARK: Asking

  /// Returns one line that says what the node in a directory is doing. Blocks the thread.
  ///
  /// - Throws: ``NodeError`` if the node is not healthy.
  package static func status(of directory: NodeDirectory) throws -> String {
    let (address, owner): (SocketAddress, uid_t) = try self.address(of: directory)
    let file: Int32 = socket(AF_UNIX, self.socketType, 0)
    guard file >= 0 else { throw NodeError.systemError("socket", directory.path) }
    defer { close(file) }
    var timeout: timeval = timeval(tv_sec: self.timeoutSeconds, tv_usec: 0)
    for option in [SO_SNDTIMEO, SO_RCVTIMEO] {
      setsockopt(file, SOL_SOCKET, option, &timeout, socklen_t(MemoryLayout<timeval>.size))
    }
    func failure(_ why: String) -> NodeError { .unhealthy(directory.path, why: why) }
    let bytes: [UInt8]?
    do {
      guard address.withSockAddr({ connect(file, $0, socklen_t($1)) }) == 0 else {
        throw NodeError.systemError("connect", directory.path)
      }
      guard self.peerUser(of: file) == owner else { throw failure("another user's program has taken its socket") }
      bytes = try OwnerOnlyFiles.readAll(file, directory.path, limit: self.statusByteCountMax)
    } catch NodeError.system(_, _, EAGAIN, _) {
      throw failure("it has not answered within \(self.timeoutSeconds) seconds")
    } catch NodeError.system(_, _, let code, _) where code == ECONNREFUSED || code == ECONNRESET {
      throw failure("it is not running, or runs in another container")
    }
    guard let bytes, !bytes.isEmpty else { throw failure("it is starting or stopping") }
    return String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline).joined(separator: " ")
  }

  /// Any user can take an abstract name, so the caller must check who listens.
  private static func peerUser(of file: Int32) -> uid_t? {
    // `struct ucred`: process, user and group.
    var credentials: [UInt32] = [0, 0, 0]
    var length: socklen_t = socklen_t(credentials.count * MemoryLayout<UInt32>.size)
    return getsockopt(file, SOL_SOCKET, SO_PEERCRED, &credentials, &length) == 0 ? credentials[1] : nil
  }
}

extension EventLoopGroup {
  /// Returns when each event loop has run a task. A node with a stuck loop answers no calls, so it is not alive.
  func waitUntilResponsive() async {
    for loop in self.makeIterator() { try? await loop.submit {}.get() }
  }
}
