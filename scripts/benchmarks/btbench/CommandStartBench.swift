// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOPosix
internal import Node

/// Measures the time that our command line needs for a trivial command, from its start to its end.
struct CommandStartBench: Sendable {
  let btrpcPath: String
  let log: String

  static let figureName = "start.btrpc"
  /// The number of starts in each round.
  private static let startCount = 20

  func measure(_ figures: inout Figures) async throws {
    // Loads the program into the page cache.
    _ = try await self.startMilliseconds()
    var times: [Double] = []
    for _ in 0..<Self.startCount { times.append(try await self.startMilliseconds()) }
    if let spread = Spread(times) { figures.add(Self.figureName, spread.median, "ms") }
  }

  private func startMilliseconds() async throws -> Double {
    let begin = ContinuousClock.now
    let process = try ExternalProgram.start(self.btrpcPath, ["--version"], log: self.log)
    // Wait without collecting the exit status, which `process` needs.
    try await NIOThreadPool.singleton.runIfActive {
      var information = siginfo_t()
      while waitid(P_PID, id_t(process.pid), &information, WEXITED | WNOWAIT) == -1, errno == EINTR {}
    }
    let time = ContinuousClock.now - begin
    guard process.pollEnd() == .exited(0) else {
      throw BenchFailure("\(self.btrpcPath) --version failed\(ExternalProgram.tail(of: self.log))")
    }
    return time / .milliseconds(1)
  }
}
