// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore

/// Notifies the service manager that started this process, such as systemd, when the process is ready, alive or
/// stopping. The protocol is that of sd_notify(3).
package struct SystemdNotifier: Sendable {
  /// A notification for the manager.
  package enum Notification: Hashable, Sendable {
    /// The process serves, or waits for other processes before it can. The text tells people which.
    case ready(String)
    case stopping
    case alive

    var text: String {
      switch self {
      // A line break would begin another message.
      case .ready(let status): "READY=1\nSTATUS=\(status.split(whereSeparator: \.isNewline).joined(separator: " "))"
      case .stopping: "STOPPING=1\nSTATUS=stopping"
      case .alive: "WATCHDOG=1"
      }
    }
  }

  /// The address in the kernel's format: a file name ends with a zero, an abstract name begins with one.
  private let address: [UInt8]
  /// How long the manager waits for ``Notification/alive`` before it considers the process dead; nil when it does not
  /// wait.
  package let watchdogTimeout: Duration?

  /// The timeout for sending a message when the manager's socket is full.
  private static let sendTimeout = timeval(tv_sec: 5, tv_usec: 0)

  /// Returns nil when the environment names no manager.
  ///
  /// - Parameter process: the id of this process. A watchdog for another process is ignored.
  package init?(environment: [String: String], process: Int32) {
    guard let name = environment["NOTIFY_SOCKET"], let first = name.utf8.first else { return nil }
    switch first {
    case UInt8(ascii: "@"): self.address = [0] + Array(name.utf8.dropFirst())
    case UInt8(ascii: "/"): self.address = Array(name.utf8) + [0]
    default: return nil
    }
    guard self.address.count > 1, self.address.count <= Self.addressByteCountMax else { return nil }
    let isMeant = environment["WATCHDOG_PID"].map { $0 == "\(process)" } ?? true
    let time = environment["WATCHDOG_USEC"].flatMap { Int64($0) } ?? 0
    self.watchdogTimeout = isMeant && time > 0 ? .microseconds(time) : nil
  }

  private static let addressByteCountMax = MemoryLayout.size(ofValue: sockaddr_un().sun_path)

  /// Sends a notification. Returns false when that failed.
  @discardableResult
  package func notify(_ news: Notification) -> Bool {
    let file = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard file >= 0 else { return false }
    defer { close(file) }
    var patience = Self.sendTimeout
    setsockopt(file, SOL_SOCKET, SO_SNDTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
    var place = sockaddr_un()
    place.sun_family = sa_family_t(AF_UNIX)
    withUnsafeMutableBytes(of: &place.sun_path) { $0.copyBytes(from: self.address) }
    // The length must be exact, because all bytes within it belong to an abstract name.
    let length = socklen_t(MemoryLayout<sockaddr_un>.offset(of: \.sun_path) ?? 2) + socklen_t(self.address.count)
    let message = Array(news.text.utf8)
    return withUnsafePointer(to: &place) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        sendto(file, message, message.count, Int32(MSG_NOSIGNAL), $0, length) == message.count
      }
    }
  }

  /// Reports that the process is alive, twice per watchdog interval, until the task is cancelled.
  func notifyWatchdog(of eventLoops: any EventLoopGroup) async {
    guard let watchdogTimeout else { return }
    while !Task.isCancelled {
      await eventLoops.waitUntilResponsive()
      self.notify(.alive)
      try? await Task.sleep(for: watchdogTimeout / 2)
    }
  }
}
