// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import EmbeddedClusters
import Foundation
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Transport

/// Uses plain gRPC clients, which know one process, do not look for the leader, and retry nothing by themselves.
@Suite("Any member of a cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct AnyMemberTests {
  private typealias Files = Blocktree_V1_FilesystemService

  /// Numbers the operations of one session.
  private struct Operations {
    let session: Data
    private var sequence: UInt64 = 0

    init(at connection: NodeConnection) async throws {
      self.session = try await Files.Client(wrapping: connection.client).openSession(.init()).session
    }

    mutating func next() -> Blocktree_V1_OperationId {
      self.sequence += 1
      return .with {
        $0.session = self.session
        $0.sequence = self.sequence
      }
    }
  }

  /// Runs `body` with a cluster of three, and starts over with a new cluster if an election makes a call fail.
  ///
  /// A busy machine can cause an election at any time, and members wait only three seconds for its end.
  private static func withSteadyLeader(_ body: (EmbeddedCluster) async throws -> Void) async throws {
    try await eventually("no election disturbs the calls", within: .seconds(600)) {
      var hasFinished = false
      try await EmbeddedCluster.with(3) { cluster in
        let term = try await cluster.status(of: 0).term
        do {
          try await body(cluster)
          hasFinished = true
        } catch let error as RPCError where Self.isTransient(error) {
          let details = StatusDetails(describing: error)
          if details.reason == "NOT_LEADER", details.metadata["leader"] == nil { return }
          try await cluster.settle()
          guard try await cluster.status(of: 0).term > term else { throw error }
        }
      }
      return hasFinished
    }
  }

  private static func isTransient(_ error: RPCError) -> Bool {
    [.unavailable, .resourceExhausted, .aborted].contains(error.code)
  }

  /// Repeats a call until it succeeds, or fails with an error that is not transient.
  private static func retrying<Answer>(_ what: Comment, _ call: () async throws -> Answer) async throws -> Answer {
    var answer: Answer?
    try await eventually(what) {
      do { answer = try await call() } catch let error as RPCError where Self.isTransient(error) { return false }
      return true
    }
    return try #require(answer)
  }

  /// The reason why a call is refused; nil if it succeeds. Throws transient errors, which are not refusals.
  private static func reason(_ body: () async throws -> Void) async throws -> String? {
    do { try await body() } catch let error as RPCError where !Self.isTransient(error) {
      return StatusDetails(describing: error).reason ?? "\(error)"
    }
    return nil
  }

  @Test("a follower makes room with closed files in the trash, and leaves open ones")
  func makingRoom() async throws {
    try await EmbeddedCluster.with(3) { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/home")
        try await client.setAttributes("/home", AttributeChanges(trash: .kept(seconds: 86_400)))
        try await client.cluster.setSpaceLimit(below: "/home", to: 8_192)
        try await eventually("the limit applies") { try await client.cluster.spaceLimits().first?.isCounting == false }
        let paths: [String] = ["/home/open", "/home/closed"]
        for path in paths { try await client.writeBytes([UInt8](repeating: 1, count: 100), to: path) }
        try await client.withOpenFile("/home/open") { _ in
          for path in paths { _ = try await client.discard(path) }
          try await cluster.withConnection(to: (try await cluster.leader() + 1) % cluster.count) { connection in
            let header = Blocktree_V1_WriteHeader.with { ($0.path, $0.writeMode) = ("/home/new", .replace) }
            _ = try await Self.retrying("the file is stored") {
              try await Files.Client(wrapping: connection.client).write {
                try await $0.write(.with { ($0.header, $0.data) = (header, Data()) })
              }
            }
          }
        }
        #expect(try await client.trash(of: "/home").compactMap(\.trash?.originalName) == ["open"])
      }
    }
  }

  @Test("writers at all members get their share of a busy directory, without errors")
  func fairTurns() async throws {
    try await Self.withSteadyLeader { cluster in
      let total = Atomic(0)
      let writeCount: @Sendable (Int) async throws -> Int = { member in
        var count = 0
        try await cluster.withConnection(to: member) { connection in
          while case let name = total.add(1, ordering: .relaxed).newValue, name <= 240 {
            _ = try await Files.Client(wrapping: connection.client).makeDirectory(.with { $0.path = "/\(name)" })
            // Count only after all writers have had time to connect.
            if name > 90 { count += 1 }
          }
        }
        return count
      }
      let counts = try await withThrowingTaskGroup { group in
        for member in cluster.members {
          for _ in 0..<3 { group.addTask { (member, try await writeCount(member)) } }
        }
        return try await group.reduce(into: [0, 0, 0]) { $0[$1.0] += $1.1 }.sorted()
      }
      #expect(counts[0] * 5 >= counts[2], "\(counts)")
    }
  }

  // MARK: Each operation

  @Test("each member performs a change once, and the other members recognize a retry")
  func operations() async throws {
    try await Self.withSteadyLeader { cluster in
      // Call each member, so that at least two calls reach a follower.
      for member in cluster.members {
        let other = (member + 1) % cluster.count
        try await cluster.withConnection(to: member) { connection in
          try await cluster.withConnection(to: other) { second in
            try await Self.change("/by-\(member)", at: connection, repeatedAt: second)
          }
        }
      }
    }
  }

  /// - Parameter second: a connection to another member, which gets a retry of each change.
  private static func change(
    _ directory: String, at connection: NodeConnection, repeatedAt second: NodeConnection
  ) async throws {
    let (files, others) = (Files.Client(wrapping: connection.client), Files.Client(wrapping: second.client))
    var operations = try await Operations(at: connection)

    let made = Blocktree_V1_MakeDirectoryRequest.with {
      $0.path = directory
      $0.operation = operations.next()
    }
    let id = try await files.makeDirectory(made).info.fileID
    #expect(try await others.makeDirectory(made).info.fileID == id)

    let header = Blocktree_V1_WriteHeader.with {
      $0.path = "\(directory)/file"
      $0.writeMode = .create
      $0.operation = operations.next()
    }
    for client in [files, others] {
      let written = try await client.write { writer in
        try await writer.write(.with { $0.header = header })
        for _ in 0..<3 { try await writer.write(.with { $0.data = Data("text".utf8) }) }
        try await writer.write(.with { $0.totalByteCount = 12 })
      }
      #expect(written.info.size == 12)
    }

    let link = Blocktree_V1_MakeSymbolicLinkRequest.with {
      $0.path = "\(directory)/symbolic"
      $0.target = "file"
      $0.operation = operations.next()
    }
    _ = try await files.makeSymbolicLink(link)
    _ = try await others.makeSymbolicLink(link)
    #expect(try await others.readSymbolicLink(.with { $0.path = link.path }).target == "file")

    let name = Blocktree_V1_MakeLinkRequest.with {
      $0.existing = "\(directory)/file"
      $0.path = "\(directory)/link"
      $0.operation = operations.next()
    }
    _ = try await files.makeLink(name)
    #expect(try await others.makeLink(name).info.linkCount == 2)

    let cut = Blocktree_V1_TruncateRequest.with {
      $0.path = "\(directory)/file"
      $0.size = 4
      $0.operation = operations.next()
    }
    _ = try await files.truncate(cut)
    #expect(try await others.truncate(cut).info.size == 4)
    let text = try await others.read(.with { $0.path = "\(directory)/link" }) { response in
      try await response.messages.reduce(into: Data()) { $0 += $1.data }
    }
    #expect(text == Data("text".utf8))

    let attributes = Blocktree_V1_SetAttributesRequest.with {
      $0.path = "\(directory)/file"
      $0.mode = 0o600
      $0.operation = operations.next()
    }
    _ = try await files.setAttributes(attributes)
    #expect(try await others.setAttributes(attributes).info.mode == 0o600)

    let attribute = Blocktree_V1_ChangeExtendedAttributeRequest.with {
      $0.path = "\(directory)/file"
      $0.change = .create
      $0.attribute.name = "user.key"
      $0.attribute.value = Data([1])
      $0.operation = operations.next()
    }
    _ = try await files.changeExtendedAttribute(attribute)
    _ = try await others.changeExtendedAttribute(attribute)
    let found = try await others.readExtendedAttributes(.with { $0.path = "\(directory)/file" })
    #expect(found.attributes.contains { $0.name == "user.key" })

    let move = Blocktree_V1_RenameRequest.with {
      $0.from = "\(directory)/link"
      $0.to = "\(directory)/moved"
      $0.operation = operations.next()
    }
    _ = try await files.rename(move)
    _ = try await others.rename(move)

    let removal = Blocktree_V1_RemoveRequest.with {
      $0.path = "\(directory)/moved"
      $0.operation = operations.next()
    }
    _ = try await files.remove(removal)
    _ = try await others.remove(removal)
    let names = try await others.list(.with { $0.path = directory }).entries.map(\.name)
    #expect(names.sorted() == ["file", "symbolic"])
    #expect(try await files.statFilesystem(.with { $0.path = directory }).usedBytes > 0)
  }

  @Test("a follower changes keys and the trash, and the leader does the work that follows")
  func tasks() async throws {
    try await Self.withSteadyLeader { cluster in
      _ = try await cluster.addUser("/ann")
      let leader = try await cluster.leader()
      let follower = (leader + 1) % cluster.count
      try await cluster.withConnection(to: follower) { connection in
        let files = Files.Client(wrapping: connection.client)
        _ = try await files.makeDirectory(.with { $0.path = "/shared" })
        _ = try await files.makeDirectory(.with { $0.path = "/shared/inner" })
        let granted = try await files.grant(
          .with {
            $0.path = "/shared"
            $0.principal = "/ann"
            $0.permission = 5
            $0.withKey = true
          })
        #expect(granted.info.readcaps.contains("/ann"))
        let inner = try await files.stat(.with { $0.path = "/shared/inner" }).info.keyEpoch
        let revoked = try await files.revoke(
          .with {
            $0.path = "/shared"
            $0.principal = "/ann"
          })
        #expect(!revoked.info.readcaps.contains("/ann") && revoked.info.keyEpoch > granted.info.keyEpoch)
        #expect(revoked.hasTask)
        // The revoked key gave access to the keys below it, so the leader replaces those, too.
        try await eventually("the leader has given new keys to what is below") {
          try await files.stat(.with { $0.path = "/shared/inner" }).info.keyEpoch > inner
        }

        _ = try await files.setAttributes(
          .with {
            $0.path = "/shared"
            $0.trash.keptSeconds = 1
          })
        _ = try await files.write { writer in
          try await writer.write(
            .with {
              $0.header.path = "/shared/file"
              $0.header.writeMode = .create
              $0.data = Data([1])
            })
        }
        let removed = try await files.remove(
          .with {
            $0.path = "/shared/file"
            $0.toTrash = true
          })
        #expect(removed.trash.originalName == "file")
        try await eventually("the leader has removed what was kept for its time") {
          let kept = try await files.list(
            .with {
              $0.path = "/shared"
              $0.trash = true
            })
          return kept.entries.isEmpty
        }
      }
    }
  }

  @Test("a follower names the leader to clients that ask for the leader, and in sessions")
  func leaderOnly() async throws {
    try await Self.withSteadyLeader { cluster in
      var number = 0
      // The leader may change at any time, so try again.
      try await eventually("a follower names the leader") {
        number += 1
        let leader = try await cluster.leader()
        let request = Blocktree_V1_MakeDirectoryRequest.with { $0.path = "/new-\(number)" }
        return try await cluster.withConnection(to: (leader + 1) % cluster.count) { connection in
          let files = Files.Client(wrapping: connection.client)
          var named: [String?] = [try await Self.leaderNamed(to: request, in: files)]
          let metadata: Metadata = [LeaderOnlyHeader.name: .string(LeaderOnlyHeader.value)]
          do { _ = try await files.makeDirectory(request, metadata: metadata) } catch {
            let details = StatusDetails(describing: error)
            named.append(details.reason == "NOT_LEADER" ? details.metadata["leader"] : nil)
          }
          guard named == [cluster.path(of: leader), cluster.path(of: leader)] else { return false }
          // The follower has not made the directory. It does so for a client that does not ask for the leader.
          let reason = try await Self.reason { _ = try await files.stat(.with { $0.path = request.path }) }
          #expect(reason == "NOT_FOUND")
          return try await files.makeDirectory(request).info.type == .directory
        }
      }
    }
  }

  @Test("a former leader finishes a write, unless its client can send the short file to the new leader")
  func writeDuringElection() async throws {
    try await Self.withSteadyLeader { cluster in
      for (size, hasID, isRedirected) in [(10, true, true), (10, false, false), (3 << 20, true, false)] {
        let leader = try await cluster.leader()
        let next = (leader + 1) % cluster.count
        let path = "/file-\(size)-\(hasID)"
        try await cluster.withConnection(to: leader) { connection in
          let files = Files.Client(wrapping: connection.client)
          var operations = try await Operations(at: connection)
          let first = Blocktree_V1_WriteRequest.with {
            $0.header.path = path
            $0.header.writeMode = .create
            if hasID { $0.header.operation = operations.next() }
          }
          var redirection: RPCError?
          do {
            _ = try await files.write(metadata: [LeaderOnlyHeader.name: .string(LeaderOnlyHeader.value)]) { stream in
              try await stream.write(first)
              for start in stride(from: 0, to: size, by: 1 << 17) {
                try await stream.write(.with { $0.data = Data(count: min(size - start, 1 << 17)) })
              }
              // A commit on the same connection gives the leader time to accept the write.
              _ = try await files.makeDirectory(.with { $0.path = "\(path).before" })
              try await cluster.transferLeadership(to: next)
              try await stream.write(.with { $0.totalByteCount = UInt64(size) })
            }
          } catch let error as RPCError where isRedirected && StatusDetails(describing: error).reason == "NOT_LEADER" {
            redirection = error
          }
          // Another election may have made the first leader lead again.
          if try await cluster.leader() == leader { throw RPCError(code: .unavailable, message: "it leads again") }
          #expect((redirection != nil) == isRedirected, "\(path)")
          let exists = try await cluster.withClient { try await $0.exists(path) }
          #expect(exists != isRedirected, "\(path)")
        }
        try await eventually("the election is logged") { cluster.logText(of: next).contains("elected as the leader") }
      }
    }
  }

  /// The leader that a session names when it refuses to make a directory.
  private static func leaderNamed(
    to request: Blocktree_V1_MakeDirectoryRequest, in files: some Files.ClientProtocol
  ) async throws -> String? {
    try await files.session { writer in
      let operation = Blocktree_V1_FilesystemOperation.with {
        $0.id = 1
        $0.makeDirectory = request
      }
      try await writer.write(.with { $0.operations = [operation] })
    } onResponse: { response in
      for try await message in response.messages {
        for result in message.results where result.failure.reason == "NOT_LEADER" {
          return result.failure.metadata["leader"]
        }
      }
      return nil
    }
  }

  // MARK: Rights

  @Test("each member permits a caller what the leader permits, and refuses a removed user")
  func rights() async throws {
    try await Self.withSteadyLeader { cluster in
      let ann = try await cluster.addUser("/ann")
      try await cluster.withClient { owner in
        try await owner.makeDirectory("/closed", mode: 0o700)
        try await owner.makeDirectory("/open", mode: 0o777)
      }
      for member in cluster.members {
        try await cluster.withConnection(to: member, as: ann) { connection in
          let files = Files.Client(wrapping: connection.client)
          _ = try await files.makeDirectory(.with { $0.path = "/open/\(member)" })
          for path in ["/closed/\(member)", "/\(member)"] {
            let reason = try await Self.reason { _ = try await files.makeDirectory(.with { $0.path = path }) }
            #expect(reason == "PERMISSION_DENIED")
          }
          let grant = Blocktree_V1_GrantRequest.with {
            $0.path = "/closed"
            $0.principal = "/ann"
            $0.permission = 7
          }
          let reason = try await Self.reason { _ = try await files.grant(grant) }
          #expect(reason == "PERMISSION_DENIED")
          // The process acted for the caller, and not with its own permissions.
          let info = try await files.stat(.with { $0.path = "/open/\(member)" }).info
          #expect(info.owner == "/ann")
        }
      }
      // Use a connection that is open already, right after the removal was acknowledged.
      let follower = (try await cluster.leader() + 1) % cluster.count
      try await cluster.withConnection(to: follower, as: ann) { connection in
        let files = Files.Client(wrapping: connection.client)
        try await cluster.withClient { try await $0.removeCredential("/ann") }
        // The node refuses the call, or has closed the connection already.
        await expectError("permissionDenied", "unauthenticated", "unavailable", "clientIsStopped") {
          try await files.makeDirectory(.with { $0.path = "/open/late" })
        }
      }
      try await cluster.withClient { owner in
        let names = try await owner.list("/open").reduce(into: []) { $0.append($1.name) }
        #expect(names.sorted() == cluster.members.map { "\($0)" }.sorted())
      }
    }
  }

  // MARK: When the leader is lost

  @Test("a follower goes on after the leader is killed, and performs no change twice")
  func killedLeader() async throws {
    try await DaemonCluster.with(3) { cluster in
      let leader = try await cluster.leader()
      let follower = (leader + 1) % cluster.count
      let count = 60
      let (progress, report) = AsyncStream.makeStream(of: Int.self)
      try await cluster.withConnection(to: follower) { connection in
        let files = Files.Client(wrapping: connection.client)
        var operations = try await Self.retrying("a session is open") { try await Operations(at: connection) }
        async let killed: Void = {
          _ = await progress.first { $0 >= count / 3 }
          await cluster.kill(leader)
        }()
        for number in 0..<count {
          let request = Blocktree_V1_MakeDirectoryRequest.with {
            $0.path = "/\(number)"
            $0.operation = operations.next()
          }
          // The answer may be lost with the leader. A retry of the same operation tells the outcome, and must not fail
          // because the first attempt has made the directory.
          _ = try await Self.retrying("directory \(number) is made") { try await files.makeDirectory(request) }
          report.yield(number)
        }
        await killed
        let page = try await Self.retrying("the root is listed") { try await files.list(.with { $0.path = "/" }) }
        let names = page.entries.filter { $0.type == .directory }.map(\.name)
        #expect(Set(names).isSuperset(of: (0..<count).map { "\($0)" }))
      }
    }
  }

  @Test("the last of three members soon refuses changes, and names no leader")
  func cutOff() async throws {
    try await DaemonCluster.with(3) { cluster in
      let (survivor, _) = try await cluster.killFollowers()
      try await cluster.withConnection(to: survivor) { connection in
        let files = Files.Client(wrapping: connection.client)
        // The survivor may still claim to lead for a moment.
        try await eventually("no process leads") { try await !cluster.status(of: survivor).hasLeader }
        let request = Blocktree_V1_MakeDirectoryRequest.with { $0.path = "/new" }
        do {
          _ = try await files.makeDirectory(request)
          Issue.record("One of three has made a change.")
        } catch {
          let details = StatusDetails(describing: error)
          #expect(details.code == .unavailable && details.reason == "NOT_LEADER" && details.metadata["leader"] == nil)
        }
      }
    }
  }
}
