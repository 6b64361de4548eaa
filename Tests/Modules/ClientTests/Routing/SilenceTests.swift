// SPDX-License-Identifier: Apache-2.0

import Foundation
import NIOCore
import NIOPosix
import Synchronization
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("Timeouts", .timeLimit(.minutes(15)))
struct SilenceTests {
  private typealias Operation = @Sendable (Client) async throws -> Void

  /// All operations. The last ones have no time limit once they have begun.
  private static let operations: [(name: String, perform: Operation)] = [
    ("stat", { _ = try await $0.stat("/file") }),
    ("list", { _ = try await $0.listPage("/") }),
    ("tasks", { _ = try await $0.tasks() }),
    ("read", { _ = try await $0.readAll("/file") }),
    ("backup", { _ = try await $0.cluster.backup(toFile: "/nowhere/at/all") }),
  ]

  @Test("Every operation times out if a process accepts connections but does not answer")
  func silent() async throws {
    let silent = try SilentPort()
    let root = try TestDomain().authority.root.pemRepresentation
    let profile = try Profile(
      anonymousWithRoot: root, processes: [.init(path: "/node1", addresses: ["\(silent.address)"])])
    // Shorter than the transport's own timeout, which gives another error.
    let configuration = ClientConfiguration(timeout: .milliseconds(300), connectionPatience: .zero)
    for (name, perform) in Self.operations {
      let error = await #expect(throws: BlocktreeError.self, "\(name)") {
        try await withClient(profile, configuration: configuration) { try await perform($0) }
      }
      #expect(error?.metadata["address"] == "\(silent.address)", "\(name): \(String(describing: error))")
      #expect(error?.message.contains("in time") ?? false, "\(name): \(String(describing: error))")
    }
  }

  @Test("A client that is too busy to read an answer does not take its node for silent")
  func busyClient() async throws {
    try await MockCluster.run(1) { cluster in
      let (node, group) = (cluster.members[0], MultiThreadedEventLoopGroup(numberOfThreads: 1))
      defer { group.shutdownGracefully { _ in } }
      let dialer = Dialer(try TransportSecurity(root: cluster.domain.root, identity: nil), group: group)
      try await dialer.withConnection(to: node.address) { connection in
        node.freeze()
        #expect(await !connection.respondsOrTransfersData(within: .milliseconds(100)))

        let timeout = await connection.patience(.seconds(3))
        group.next().scheduleTask(in: .milliseconds(200)) {
          node.thaw()
          Thread.sleep(forTimeInterval: timeout / .seconds(1) + 1)
        }
        #expect(await connection.respondsOrTransfersData(within: .seconds(3)))
      }
    }
  }

  private static let transfers: [(name: String, perform: @Sendable (Client, MockCluster) async throws -> Void)] = [
    (
      "read",
      { client, cluster in
        let hasStopped = Atomic(false)
        try await client.read("/file") { file in
          for try await _ in file where !hasStopped.exchange(true, ordering: .relaxed) { cluster.members[0].freeze() }
        }
      }
    ),
    (
      "download",
      { client, cluster in
        let hasStopped = Atomic(false)
        let scratch = try Scratch()
        let options = CopyOptions(progress: { _ in
          if !hasStopped.exchange(true, ordering: .relaxed) { cluster.members[0].freeze() }
        })
        try await client.download("/file", toFile: scratch.path + "/copy", options: options)
      }
    ),
    (
      "upload",
      { client, cluster in
        let hasStopped = Atomic(false)
        let scratch = try Scratch()
        let source = scratch.path + "/source"
        #expect(FileManager.default.createFile(atPath: source, contents: Data(repeating: 7, count: 64 << 20)))
        let options = CopyOptions(progress: { _ in
          if !hasStopped.exchange(true, ordering: .relaxed) { cluster.members[0].freeze() }
        })
        try await client.upload(fromFile: source, to: "/new", options: options)
      }
    ),
    (
      "write",
      { client, cluster in
        try await client.write(to: "/new") { file in
          for index in 0... {
            if index == 8 { cluster.members[0].freeze() }
            try await file.write(Array(repeating: 7, count: 64 << 10))
          }
        }
      }
    ),
  ]

  @Test("A transfer times out if its only process stops in the middle", arguments: 0..<Self.transfers.count)
  func stopped(_ index: Int) async throws {
    let (name, perform) = Self.transfers[index]
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { $0.files["/file"] = .init(inode: 9, bytes: Array(repeating: 7, count: 64 << 20)) }
      let configuration = ClientConfiguration(timeout: .seconds(1))
      try await cluster.withClient(knowing: [0], configuration: configuration) { client in
        // Connecting may take longer than the timeout on a busy machine.
        var patient = client
        patient.timeout = .seconds(60)
        _ = try await patient.stat("/file")
        let error = await #expect(throws: BlocktreeError.self, "\(name)") { try await perform(client, cluster) }
        // The client does not ask the process again, which would take as long once more.
        #expect(error?.code == .deadlineExceeded, "\(name): \(String(describing: error))")
        #expect(error?.metadata["address"] == "\(cluster.members[0].address)")
      }
    }
  }
}
