// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Node

/// A process with lease holders. It is killed when this value is released.
struct HolderProcess: Sendable {
  private let process: NodeChildProcess

  private static let processTimeout = Duration.seconds(120)

  /// Returns when all holders have their leases.
  init(holders: Range<Int>, _ site: BlocktreeCluster) async throws {
    let addresses = try await site.addresses(from: site.waitForLeader())
    self.process = try ExternalProgram.start(
      "\(BTBench.programDirectory)/btbench",
      [
        "hold-leases", "--profile", site.ownerProfile, "--addresses", addresses.joined(separator: ","), "--first",
        "\(holders.lowerBound)", "--count", "\(holders.count)",
      ], log: site.log)
    guard try await self.process.line(within: Self.processTimeout) == HoldLeasesCommand.readyLine else {
      throw BenchFailure("the holders did not get their leases")
    }
  }

  /// - Throws: if a holder has lost its lease, or if the process has ended.
  func requireAllLeases() async throws {
    guard try await self.process.line(within: .zero) == nil, self.process.pollEnd() == nil else {
      throw BenchFailure("a holder lost its lease before the leader was killed")
    }
  }

  /// Stops the process, like a machine that hangs: its connections stay open, but it answers nothing.
  func suspend() { self.process.signal(SIGSTOP) }

  /// Lets the holders give their leases back, and waits for the end of the process.
  func end() async throws {
    self.process.signal(SIGTERM)
    self.process.signal(SIGCONT)
    guard try await self.process.end(within: Self.processTimeout) == .exited(0) else {
      throw BenchFailure("the holders did not end normally")
    }
  }
}
