// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
internal import Signals

/// Cleans up when the user ends this program.
enum Interruption {
  /// Runs `body`. If a signal ends the program meanwhile, incomplete files are removed first.
  static func removingIncompleteFiles(_ body: () async throws -> Void) async throws {
    async let _ = self.end(on: Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP]))
    try await body()
  }

  /// Runs `body`. A signal cancels it, and ends the program when its calls have freed their pieces and locks, or after
  /// some seconds.
  static func cancellingCalls(_ body: @escaping @Sendable () async throws -> Void) async throws {
    let signals: AsyncStream<Int32> = Signals.receivedNumbers(
      [SIGINT, SIGTERM, SIGHUP].filter { !Signals.isIgnored($0) })
    try await withThrowingTaskGroup(of: Int32?.self) { group in
      group.addTask { await signals.first { _ in true } }
      group.addTask {
        try await body()
        return nil
      }
      let number: Int32? = try await group.next() ?? nil
      group.cancelAll()
      guard let number else { return }
      // A second signal ends the program at once.
      Signals.terminate(on: number)
      Task {
        try? await Task.sleep(for: .seconds(11))
        self.end(by: number)
      }
      _ = await group.nextResult()
      self.end(by: number)
    }
  }

  private static func end(on signals: AsyncStream<Int32>) async {
    for await number in signals { self.end(by: number) }
  }

  private static func end(by number: Int32) {
    UnfinishedFiles.discardAll {
      // End by the same signal, so that the parent process sees the cause.
      Signals.terminate(on: number)
      kill(getpid(), number)
      // The signal may take a moment to arrive. Do nothing else until then.
      while true { sleep(1) }
    }
  }
}
