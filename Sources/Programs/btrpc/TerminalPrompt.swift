// SPDX-License-Identifier: Apache-2.0

private import BlocktreeClient
private import Glibc
private import Trees

/// Asks the user at the terminal.
enum TerminalPrompt {
  private static let pollInterval: Duration = .milliseconds(50)

  /// False for pipes, cron jobs and background jobs, which a read would stop.
  static var isAvailable: Bool {
    isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 && tcgetpgrp(STDIN_FILENO) == getpgrp()
  }

  static func confirm(_ question: String) async throws -> Bool {
    ["y", "yes"].contains(try await self.ask("\(question) [y/N]") ?? "")
  }

  /// The answer in lower case, without spaces; nil at the end of the input.
  private static func ask(_ question: String) async throws -> String? {
    CommandOutput.flushQuietly()
    Terminal.writeError(Terminal.escaped(question) + " ")
    // Ctrl-C cancels the task, which would not end a blocking read.
    var input: pollfd = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    while poll(&input, 1, 0) <= 0 { try await Task.sleep(for: self.pollInterval) }
    let answer: String? = try await LocalFile.onThread { try BoundedInput.readLine(STDIN_FILENO) }
    if answer == nil { Terminal.writeError("\n") }
    return answer?.lowercased().filter { !$0.isWhitespace }
  }
}
