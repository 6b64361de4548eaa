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

  private static func end(on signals: AsyncStream<Int32>) async {
    for await number in signals {
      UnfinishedFiles.discardAll {
        // End by the same signal, so that the parent process sees the cause.
        signal(number, SIG_DFL)
        kill(getpid(), number)
        // The signal may take a moment to arrive. Do nothing else until then.
        while true { sleep(1) }
      }
    }
  }
}
