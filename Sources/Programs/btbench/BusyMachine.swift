// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import Foundation
private import Glibc
internal import Node

/// Simulates a busy machine: runs other processes that compute on all cores.
enum BusyMachine {
  /// The suffix of figures that were measured on a busy machine.
  static let figureSuffix = ".busy"

  /// Runs `body` while the other processes compute.
  ///
  /// - Parameter program: the path of this program.
  static func runWhileBusy(program: String, log: String, _ body: () async throws -> Void) async throws {
    let count = ProcessInfo.processInfo.activeProcessorCount
    let others = try (0..<count).map { _ in try ExternalProgram.start(program, ["compute"], log: log) }
    defer { for other in others { other.signal(SIGKILL) } }
    for other in others {
      guard try await other.line(within: .seconds(30)) == "computing" else {
        throw BenchFailure("a process for background load did not start\(ExternalProgram.tail(of: log))")
      }
    }
    try await body()
    guard others.allSatisfy({ $0.pollEnd() == nil }) else { throw BenchFailure("a background load ended too early") }
  }
}

/// `btbench compute`: one of the processes that keep a core busy.
struct BusyCoreCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "compute", abstract: "Keeps one core busy until the parent process exits.",
    shouldDisplay: false)

  /// The process ends after this time at the latest.
  @Option(name: .customLong("seconds")) var secondsMax = 600

  func validate() throws {
    guard (1...3_600).contains(self.secondsMax) else { throw ValidationError("--seconds: 1 to 3600") }
  }

  func run() throws {
    let parent = getppid()
    let deadline = ContinuousClock.now + .seconds(self.secondsMax)
    FileHandle.standardOutput.write(Data("computing\n".utf8))
    var state: UInt64 = 1
    // Each round takes a few milliseconds.
    while getppid() == parent, ContinuousClock.now < deadline {
      for _ in 0..<2_000_000 { state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407 }
      // Never true. Using the result prevents the compiler from removing the loop.
      if state == 0 { FileHandle.standardOutput.write(Data("0\n".utf8)) }
    }
  }
}
