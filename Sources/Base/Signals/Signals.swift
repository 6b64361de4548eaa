// SPDX-License-Identifier: Apache-2.0

private import CLinux
private import Glibc
internal import Support

/// Signals that a program handles instead of being ended by them.
///
/// No signal is lost, whichever thread receives it, because a signal handler takes it. A `signalfd` would miss some:
/// libdispatch parks a program's first thread in a state in which it accepts every signal.
package enum Signals {
  /// Handles these signals from the moment this method returns until the program ends.
  ///
  /// A signal that arrives twice before it is read may be reported once. SIGHUP stays ignored if the program was
  /// started so, for example by `nohup`.
  ///
  /// - Returns: the numbers of the signals since the call. Each caller gets all of them.
  package static func receivedNumbers(_ numbers: [Int32]) -> AsyncStream<Int32> {
    let (stream, continuation) = AsyncStream.makeStream(of: Int32.self, bufferingPolicy: .bufferingNewest(64))
    self.installHandlers(numbers) { continuation.yield($0.number) }
    return stream
  }

  /// Handles signals like ``receivedNumbers(_:)``, and reports the origin of each signal.
  package static func received(_ numbers: [Int32]) -> AsyncStream<ReceivedSignal> {
    let (stream, continuation) = AsyncStream.makeStream(of: ReceivedSignal.self, bufferingPolicy: .bufferingNewest(64))
    self.installHandlers(numbers) { continuation.yield($0) }
    return stream
  }

  private static func installHandlers(_ numbers: [Int32], _ receive: @escaping @Sendable (ReceivedSignal) -> Void) {
    SignalDispatcher.shared.add(numbers, receive)
    for number in numbers where number != SIGHUP || !self.isIgnored(number) {
      _ = blocktree_handle_signal(number, handleSignal)
    }
  }

  /// Lets the usual signals end the program even if it is process 1, as in a container. Call this first.
  package static func enableTermination() {
    for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT] where !self.isIgnored(number) { self.terminate(on: number) }
  }

  /// Stops handling a signal, so that it ends the program at once. Use this instead of `SIG_DFL`.
  ///
  /// Linux discards signals with the default action for process 1. That process exits with 128 plus the number instead.
  package static func terminate(on number: Int32) {
    if getpid() == 1 {
      _ = blocktree_handle_signal(number) { number, _, _ in _exit(128 + number) }
    } else {
      signal(number, SIG_DFL)
    }
  }

  /// Whether the program ignores a signal, for example because it was started so.
  package static func isIgnored(_ number: Int32) -> Bool { blocktree_is_ignored(number) != 0 }
}

/// A signal that the program has received.
package struct ReceivedSignal: Hashable, Sendable {
  package let number: Int32
  /// Whether the kernel sent the signal. Ctrl-C in a terminal does this, for all programs in the foreground.
  package let isFromKernel: Bool

  package init(number: Int32, isFromKernel: Bool) {
    self.number = number
    self.isFromKernel = isFromKernel
  }
}

/// The socket to which the handler writes signal numbers. Set once, before the handler is installed.
private nonisolated(unsafe) var signalInput: Int32 = -1

/// The bit that marks a signal from the kernel. Signal numbers are below it.
private let sentByKernelBit: UInt8 = 0x80

/// The signal handler. It can interrupt any code, so it makes only this one system call.
private func handleSignal(_ number: Int32, _ info: UnsafeMutableRawPointer?, _: UnsafeMutableRawPointer?) {
  let savedErrno = errno
  var byte = UInt8(truncatingIfNeeded: number) | (blocktree_is_from_kernel(info) != 0 ? sentByKernelBit : 0)
  // If the socket is full, the signal can be dropped: many are waiting already.
  send(signalInput, &byte, 1, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
  errno = savedErrno
}

/// Passes on the signals that the handler has written, on a dedicated thread.
private final class SignalDispatcher: Sendable {
  static let shared = SignalDispatcher()

  private typealias Subscriber = (numbers: [Int32], receive: @Sendable (ReceivedSignal) -> Void)

  private let subscribers = Mutex<[Subscriber]>([])
  private let readEnd: Int32

  private init() {
    var ends: [Int32] = [-1, -1]
    // Not a pipe: from Swift, a pipe cannot be created with close-on-exec set atomically, and a child could inherit it.
    let isMade = socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
    self.readEnd = ends[0]
    signalInput = ends[1]
    // Without free descriptors the program cannot continue anyway, and the next attempt to open one reports the error.
    guard isMade else { return }
    _ = WorkerThread.start { self.run() }
  }

  func add(_ numbers: [Int32], _ receive: @escaping @Sendable (ReceivedSignal) -> Void) {
    self.subscribers.withLock { $0.append((numbers, receive)) }
  }

  private func run() {
    // Unblock all signals here, so that at least one thread always accepts them.
    var none = sigset_t()
    sigemptyset(&none)
    pthread_sigmask(SIG_SETMASK, &none, nil)
    var byte: UInt8 = 0
    while true {
      let count = read(self.readEnd, &byte, 1)
      if count < 0, errno == EINTR { continue }
      guard count == 1 else { return }
      let signal = ReceivedSignal(number: Int32(byte & ~sentByKernelBit), isFromKernel: byte & sentByKernelBit != 0)
      let takers = self.subscribers.withLock { $0.filter { $0.numbers.contains(signal.number) } }
      for taker in takers { taker.receive(signal) }
    }
  }
}
