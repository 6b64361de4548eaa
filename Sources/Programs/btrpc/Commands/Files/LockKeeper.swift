// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import Foundation
private import Glibc
internal import Signals

/// The two processes of `btrpc lock`.
///
/// The shell starts the first process, which passes on signals and stops on Ctrl-Z. It starts the second process, the
/// *keeper*, which holds the lock and runs the command. The keeper has its own process group, so the lock remains while
/// the shell's job is stopped. The command is in the group of the first process, so that it can use the terminal. If
/// one of the two processes is killed, the other ends the command.
struct LockKeeper {
  /// The environment variable that marks a process as the keeper. The value has the descriptor on which signals arrive,
  /// and the process group of the first process.
  static let markerEnvironmentVariable = "BLOCKTREE_LOCK_KEEPER"

  private static let forwardedSignals = [SIGINT, SIGTERM, SIGHUP, SIGQUIT]
  /// How long programs may run after SIGTERM when the keeper was killed. The lock lasts at least eight more seconds.
  private static let terminationTimeout = Duration.seconds(5)

  /// The process group for the command.
  let commandGroup: pid_t
  private let signalDescriptor: Int32

  /// Nil if this process is not the keeper.
  init?() {
    guard let words = getenv(Self.markerEnvironmentVariable).map({ String(cString: $0).split(separator: " ") }),
      words.count == 2,
      let input = Int32(words[0]), let group = pid_t(words[1]), fcntl(input, F_SETFD, FD_CLOEXEC) == 0
    else { return nil }
    (self.signalDescriptor, self.commandGroup) = (input, group)
    // The keeper must be able to print errors from the background.
    signal(SIGTTOU, SIG_IGN)
    ChildProcessTree.adoptOrphans()
  }

  /// The signals that the keeper receives, and those that the first process passes on. When the first process has
  /// ended, the stream yields SIGTERM.
  func signals() -> AsyncStream<ReceivedSignal> {
    let (stream, continuation) = AsyncStream.makeStream(of: ReceivedSignal.self)
    let own = Signals.received(Self.forwardedSignals.filter { !Signals.isIgnored($0) })
    let relay = Task { for await signal in own { continuation.yield(signal) } }
    continuation.onTermination = { _ in relay.cancel() }
    let input = self.signalDescriptor
    Thread.detachNewThread {
      var bytes: [UInt8] = [0, 0]
      while true {
        let count = recv(input, &bytes, bytes.count, Int32(MSG_WAITALL))
        if count < 0, errno == EINTR { continue }
        guard count == bytes.count else { break }
        continuation.yield(ReceivedSignal(number: Int32(bytes[0]), isFromKernel: bytes[1] != 0))
      }
      continuation.yield(ReceivedSignal(number: SIGTERM, isFromKernel: false))
    }
    return stream
  }

  // MARK: The first process

  /// Starts the keeper, and returns when it has ended.
  ///
  /// - Throws: the keeper's exit status, unless that is 0.
  static func run() async throws {
    let signals = Signals.received(self.forwardedSignals.filter { !Signals.isIgnored($0) })
    ChildProcessTree.adoptOrphans()
    let (keeper, output) = try SecondProcess.start(
      joining: 0, failureText: "the process that keeps the lock cannot be started"
    ) { actions, socket in
      posix_spawn_file_actions_adddup2(&actions, socket, socket)
      return [self.markerEnvironmentVariable: "\(socket) \(getpgrp())"]
    }
    defer { close(output) }
    let relay = Task {
      for await signal in signals {
        let bytes = [UInt8(truncatingIfNeeded: signal.number), signal.isFromKernel ? 1 : 0]
        _ = send(output, bytes, bytes.count, Int32(MSG_NOSIGNAL))
      }
    }
    defer { relay.cancel() }
    let status = await withCheckedContinuation { continuation in
      Thread.detachNewThread {
        var status: Int32 = 0
        while waitpid(keeper, &status, 0) < 0, errno == EINTR {}
        if status & 0x7f != 0 { ChildProcessTree.end(within: self.terminationTimeout) }
        continuation.resume(returning: status)
      }
    }
    guard status & 0x7f == 0 else {
      throw CommandFailure("the process that kept the lock was killed, so the command was ended")
    }
    if status != 0 { throw ExitCode(status >> 8 & 0xff) }
  }
}
