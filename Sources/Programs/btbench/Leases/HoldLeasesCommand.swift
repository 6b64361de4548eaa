// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
private import Synchronization

/// `btbench hold-leases`: runs lease holders for `btbench leases`, in a process that can be stopped.
struct HoldLeasesCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "hold-leases", abstract: "Holds leases of directories until it receives SIGTERM.",
    shouldDisplay: false)

  /// The line that is printed when all holders have their leases.
  static let readyLine = "holding"
  /// The line that is printed when a holder first loses its lease after that.
  private static let lossLine = "lost"
  /// Each holder keeps a call open, and a connection allows 256 calls.
  private static let holdersPerConnection = 50
  private static let pollInterval = Duration.milliseconds(100)

  @Option var profile: String
  /// Separated by commas. The clients connect to the first one first.
  @Option var addresses: String
  /// The number of the first holder.
  @Option var first: Int
  @Option var count: Int

  func validate() throws {
    let limit = LeasesBench.holderCountMax
    guard (0..<limit).contains(self.first), (1...limit).contains(self.count) else {
      throw ValidationError("A number is out of range.")
    }
  }

  func run() async throws {
    let profile = try Profile(contentsOf: self.profile)
      .starting(from: self.addresses.split(separator: ",").map(String.init))
    let users = try (self.first..<self.first + self.count).map {
      try BenchLeaseUser(directory: LeasesBench.directory(ofHolder: $0))
    }
    try await BTBench.cancelOnSignal {
      do { try await Self.hold(users, profile) } catch { if !Task.isCancelled { throw error } }
    }
  }

  private static func hold(_ users: [BenchLeaseUser], _ profile: Profile) async throws {
    let isReady = Atomic(false)
    let isAcquiring: @Sendable () -> Bool = { !isReady.load(ordering: .relaxed) }
    try await withThrowingDiscardingTaskGroup { group in
      for start in stride(from: 0, to: users.count, by: self.holdersPerConnection) {
        group.addTask {
          try await withClient(profile) { client in
            try await withThrowingDiscardingTaskGroup { holders in
              for user in users[start...].prefix(self.holdersPerConnection) {
                holders.addTask { try await user.run(client, isAcquiring: isAcquiring) }
              }
            }
          }
        }
      }
      group.addTask { @Sendable in
        while !users.allSatisfy(\.isHolding) { try await Task.sleep(for: self.pollInterval) }
        isReady.store(true, ordering: .relaxed)
        FileHandle.standardOutput.write(Data("\(self.readyLine)\n".utf8))
        while users.allSatisfy(\.isHolding) { try await Task.sleep(for: self.pollInterval) }
        FileHandle.standardOutput.write(Data("\(self.lossLine)\n".utf8))
      }
    }
  }
}
