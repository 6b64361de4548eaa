// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
private import Glibc
internal import Node
internal import Signals

struct Demo: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "demo",
    abstract: "Check that Blocktree works on this machine.",
    discussion: """
      EXAMPLES:
        btnode demo
        btnode demo --source ~/Documents --keep

      The command tests encryption, failover, permissions, relaying and the detection of damage, in a temporary \
      cluster.
      """)

  @Flag(help: "Keep the domain's directory at the end.")
  var keep = false

  @Option(help: ArgumentHelp("The directory tree to store.", valueName: "dir"), completion: .directory)
  var source: String?

  func run() async throws {
    // Handle signals before there is anything to clean up.
    let signals = Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP])
    let directory = try DemoFiles.makeTemporaryDirectory()
    let keeps = self.keep
    defer {
      if keeps {
        Output.line("\nThe domain is in \(directory)")
      } else {
        DemoFiles.removeTree(directory)
      }
    }
    let source = try self.source ?? DemoFiles.defaultSource()
    let outcome = await withTaskGroup(of: Outcome.self) { group in
      group.addTask { await Self.perform(DemoSteps(scratchDirectory: directory, source: source)) }
      group.addTask {
        for await _ in signals { return .interrupted }
        return .cancelled
      }
      let first = await group.next() ?? .cancelled
      group.cancelAll()
      // The self-check ends its processes before it returns.
      await group.waitForAll()
      return first
    }
    switch outcome {
    case .done: break
    case .failed(let why): throw DemoFailure(why)
    case .interrupted, .cancelled: throw DemoFailure("interrupted")
    }
  }

  private enum Outcome: Sendable {
    case done
    case failed(String)
    case interrupted
    case cancelled
  }

  private static func perform(_ tour: DemoSteps) async -> Outcome {
    do {
      try await tour.run()
      return .done
    } catch {
      return .failed("\(error)\(tour.logTail)")
    }
  }
}

/// Why the self-check failed.
struct DemoFailure: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}
