// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Glibc
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

@testable import ClientFixtures

@Suite("Failover of a client", .timeLimit(.minutes(15)))
struct FailoverTests {
  private static let content: [UInt8] = makeBytes(9 << 20) { UInt8(truncatingIfNeeded: $0 &* 31 ^ $0 >> 11) }

  private func write(_ content: [UInt8], _ name: String, in directory: String) throws -> String {
    let path = "\(directory)/\(name)"
    try Data(content).write(to: URL(fileURLWithPath: path))
    return path
  }

  /// Repeats a test with new clients while it fails for a reason that a busy machine explains, such as a process that
  /// takes a second to accept a connection. A client with a real error fails each time.
  private static func eventuallyAnswered(
    unless mayHappen: (BlocktreeError) -> Bool, _ body: () async throws -> Void
  ) async throws {
    try await eventually {
      do {
        try await body()
        return true
      } catch let error as BlocktreeError where mayHappen(error) {
        return false
      }
    }
  }

  @Test("A client follows a redirect to the leader, even if the profile does not know it")
  func hint() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.leader = 2 }
      // On a busy machine, connecting to the leader may take too long, so that the client asks others meanwhile.
      try await eventually("it goes there at once, and does not ask the others again") {
        cluster.state.withLock { $0.declinations = [0, 0, 0] }
        try await cluster.withClient(knowing: [0]) { client in
          for _ in 0..<3 {
            let generation = try await client.statFilesystem().generation
            #expect(generation == 3)
          }
        }
        return cluster.state.withLock { $0.declinations } == [1, 0, 0]
      }
    }
  }

  @Test("A cluster counts as unreachable if its only running node lacks the service")
  func deadGateway() async throws {
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { $0.leader = 1 }
      cluster.members[0].kill()
      try await eventually("the client has failed to connect to the dead node") {
        var directory: String?
        try await cluster.withClient(knowing: [0, 1]) { client in
          let error = await #expect(throws: BlocktreeError.self) { try await client.extendedAttributes("/file") }
          directory = error?.metadata["directory"]
        }
        return directory == "/"
      }
    }
  }

  @Test("A call ends with the error of the node that knows it, whichever node answers last", arguments: 0..<2)
  func errorBesideStorageOnlyNode(storageOnly: Int) async throws {
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { state in
        state.leader = storageOnly
        state.namesLeader = false
      }
      let configuration = ClientConfiguration(timeout: .seconds(1))
      try await cluster.withClient(knowing: [0, 1], configuration: configuration) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.extendedAttributes("/file") }
        // On a busy machine, the client may fail to connect to the other node. The error then names the directory.
        #expect(error?.code != .unimplemented || error?.metadata["directory"] != nil, "\(String(describing: error))")
      }
    }
  }

  @Test("Without a named leader, the client asks all processes until one leads")
  func election() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.leader = nil
        state.election = (declinations: 7, winner: 1)
      }
      try await cluster.withClient { client in
        let generation = try await client.statFilesystem().generation
        #expect(generation == 2)
        let declinations = cluster.state.withLock { $0.declinations }
        #expect(declinations.reduce(0, +) >= 7)
        #expect(declinations.allSatisfy { $0 >= 2 }, "\(declinations)")
      }
    }
  }

  @Test("One process that refuses the credential does not end a call during an election")
  func refusal() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.refusing = [2]
        state.leader = nil
        state.election = (declinations: 5, winner: 0)
      }
      try await cluster.withClient { client in
        let generation = try await client.statFilesystem().generation
        #expect(generation == 1)
      }
      cluster.state.withLock { $0.refusing = [0, 1, 2] }
      try await cluster.withClient { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.statFilesystem() }
        #expect(error?.reason == .credentialRefused)
      }
    }
  }

  @Test("A redirect to a process with another certificate is ignored, and the leader is found nevertheless")
  func impostor() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.leader = 2
        // In fact /node2 answers there.
        state.rumour = (path: "/node9", addresses: "\(cluster.members[1].address)")
      }
      try await cluster.withClient { client in
        let generation = try await client.statFilesystem().generation
        #expect(generation == 3)
      }
    }
  }

  @Test("A closed port makes the client try the next process at once")
  func refused() async throws {
    try await MockCluster.run { cluster in
      await cluster.members[0].end()
      cluster.state.withLock { $0.leader = 1 }
      // Gives up at once on unreachable processes.
      let configuration = ClientConfiguration(connectionPatience: .zero, reconnectionPatience: .zero)
      try await Self.eventuallyAnswered(unless: { $0.reason == .peerUnreachable }) {
        try await cluster.withClient(configuration: configuration) { client in
          let generation = try await client.statFilesystem().generation
          #expect(generation == 2)
        }
      }
    }
  }

  @Test("A client abandons a process that does not answer long before the call's timeout")
  func silent() async throws {
    try await MockCluster.run { cluster in
      let silent = try SilentPort()
      cluster.state.withLock { state in
        state.leader = 1
        state.rumour = nil
      }
      try await withDirectory { directory in
        try cluster.domain.makeProfile(
          at: "\(directory)/profile", authority: nil,
          processes: [
            .init(path: "/node8", addresses: ["\(silent.address)"]),
            .init(path: "/node2", addresses: ["\(cluster.members[1].address)"]),
          ])
        // The transport alone would wait for ten seconds.
        let configuration = ClientConfiguration(timeout: .seconds(8))
        try await Self.eventuallyAnswered(unless: { $0.code == .deadlineExceeded }) {
          try await withClient(Profile(contentsOf: "\(directory)/profile"), configuration: configuration) { client in
            let generation = try await client.statFilesystem().generation
            #expect(generation == 2)
          }
        }
      }
    }
  }

  @Test("A call is repeated elsewhere if its process stops in the middle")
  func stopped() async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/first")
        cluster.members[0].freeze()
        cluster.state.withLock { $0.leader = 1 }
        // Less than the transport's keepalive.
        var client = client
        client.timeout = .seconds(25)
        try await client.makeDirectory("/second")
        #expect(cluster.state.withLock { $0.appliedCount } == 2)
      }
    }
  }

  @Test("A change whose answer was lost with the leader is applied once")
  func repeated() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.diesAfterApplying = true }
      try await cluster.withClient { client in
        let info = try await client.makeDirectory("/a")
        #expect(cluster.state.withLock { $0.appliedCount } == 1)
        #expect(cluster.state.withLock { $0.files["/a"]?.inode } == info.id.inode)
        // The client continues with the new leader.
        try await client.makeDirectory("/b")
        #expect(cluster.state.withLock { $0.appliedCount } == 2)
      }
    }
  }

  @Test(
    "A client cancels an operation whose retry was refused, and reports its real outcome",
    arguments: [MockCluster.LateAttempt.Ending.cancelled, .applied, .cannotBeCancelled])
  func refusedRetry(ending: MockCluster.LateAttempt.Ending) async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.lateAttempt = .init(ending: ending) }
      try await cluster.withClient { client in
        if ending == .applied {
          let info = try await client.makeDirectory("/a")
          #expect(cluster.state.withLock { $0.files["/a"]?.inode } == info.id.inode)
        } else {
          let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/a") }
          #expect(error?.reason == .alreadyExists)
          #expect(error?.mayBeDone == (ending == .cannotBeCancelled))
        }
      }
      let state = cluster.state.withLock { $0 }
      #expect(state.appliedCount == (ending == .applied ? 1 : 0))
      #expect(state.cancelledOperations.map(\.sequence) == (ending == .cannotBeCancelled ? [] : [1]))
    }
  }

  @Test("A change whose answer was lost may be done, although its retry had no effect", arguments: [false, true])
  func declinedRetry(isUpload: Bool) async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { $0.losesParentAfterApplying = true }
      try await withDirectory { directory in
        let local: String = try self.write(Self.content, "local", in: directory)
        try await cluster.withClient(knowing: [0]) { client in
          func change() async throws {
            if isUpload {
              _ = try await client.upload(fromFile: local, to: "/a")
            } else {
              try await client.makeDirectory("/a")
            }
          }
          let error = await #expect(throws: BlocktreeError.self) { try await change() }
          #expect(error?.reason == .parentUnreachable)
          #expect(error?.mayBeDone == true)
          #expect(error?.hadNoEffect == false)
          let next = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/b") }
          #expect(next?.hadNoEffect == true)
        }
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 1)
    }
  }

  @Test("A call fails at its timeout if no leader is elected")
  func leaderless() async throws {
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { $0.leader = nil }
      let configuration = ClientConfiguration(timeout: .seconds(1))
      try await cluster.withClient(knowing: [0, 1], configuration: configuration) { client in
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/a") }
        // The timeout may occur while waiting for a leader, a connection or an answer.
        #expect(error?.code == .unavailable || error?.code == .deadlineExceeded, "\(String(describing: error))")
        #expect(cluster.state.withLock { $0.appliedCount } == 0)
      }
    }
  }

  @Test("Many concurrent operations follow the leader, and each is applied once")
  func manyInFlight() async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/first")
        cluster.state.withLock { $0.leader = 2 }
        try await withThrowingTaskGroup(of: Void.self) { group in
          for number in 0..<100 { group.addTask { try await client.makeDirectory("/\(number)") } }
          try await group.waitForAll()
        }
        #expect(cluster.state.withLock { $0.appliedCount } == 101)
        cluster.state.withLock { state in
          state.diesAfterApplying = true
          state.winner = 0
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
          for number in 100..<200 { group.addTask { try await client.makeDirectory("/\(number)") } }
          try await group.waitForAll()
        }
        #expect(cluster.state.withLock { $0.appliedCount } == 201)
        #expect(cluster.state.withLock { $0.files.count } == 201)
      }
    }
  }

  @Test("A client opens a new session if the old one is forgotten, and each operation is applied once")
  func forgottenSession() async throws {
    try await MockCluster.run(1) { cluster in
      func forget() { cluster.state.withLock { $0.sessions = [] } }
      try await withDirectory { directory in
        let local = try self.write(Self.content, "local", in: directory)
        try await cluster.withClient(knowing: [0]) { client in
          try await client.makeDirectory("/one")
          _ = try await client.upload(fromFile: local, to: "/first")
          forget()
          try await client.makeDirectory("/two")
          // Whole files have their own numbers.
          _ = try await client.upload(fromFile: local, to: "/second")
          forget()
          try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<50 { group.addTask { try await client.makeDirectory("/\(number)") } }
            try await group.waitForAll()
          }
        }
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 54)
      #expect(cluster.state.withLock { $0.files.count } == 54)
      #expect(cluster.state.withLock { $0.files["/second"]?.bytes } == Self.content)
      #expect(cluster.state.withLock { $0.sessions.count } == 1)
    }
  }

  @Test("An operation overtaken by a thousand later ones gets a new number, a few times")
  func overtaken() async throws {
    try await MockCluster.run(1) { cluster in
      func overtake(_ count: Int) { cluster.state.withLock { $0.overtakenCount = count } }
      try await withDirectory { directory in
        let local = try self.write(Self.content, "local", in: directory)
        try await cluster.withClient(knowing: [0]) { client in
          overtake(3)
          try await client.makeDirectory("/one")
          overtake(1)
          _ = try await client.upload(fromFile: local, to: "/file")
          overtake(.max)
          let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/two") }
          #expect(error?.reason == .operationTooOld)
        }
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 2)
      #expect(cluster.state.withLock { $0.files["/file"]?.bytes } == Self.content)
    }
  }

  @Test(
    "An optimistic write whose answer was lost is applied once, and permits no second write", arguments: [false, true])
  func optimisticWrite(losesSession: Bool) async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.diesAfterApplying = true
        state.forgetsWhenDying = losesSession
      }
      try await cluster.withClient { client in
        switch try await client.writeOptimistically([1], to: "/file", mode: 0o644) {
        case .written: #expect(!losesSession)
        case .failed(let error): #expect(losesSession && error.reason == .sessionUnknown)
        case .isDirectory, .refused: Issue.record("the caller would write again")
        }
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 1)
    }
  }

  @Test("An operation that may have been applied under a forgotten session is not repeated")
  func doubtfulSession() async throws {
    try await MockCluster.run { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/first")
        cluster.state.withLock { state in
          state.diesAfterApplying = true
          state.forgetsWhenDying = true
        }
        let error = await #expect(throws: BlocktreeError.self) { try await client.makeDirectory("/second") }
        #expect(error?.reason == .sessionUnknown)
        #expect(cluster.state.withLock { $0.appliedCount } == 2)
        // The next operation uses a new session.
        try await client.makeDirectory("/third")
      }
      #expect(cluster.state.withLock { $0.appliedCount } == 3)
    }
  }

  @Test("An interrupted upload of a file is completed", arguments: [MockCluster.Disaster.Kind.death, .deposition])
  func upload(disaster: MockCluster.Disaster.Kind) async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.disaster = .init(kind: disaster, byteCount: 5 << 20) }
      try await withDirectory { directory in
        let local = try self.write(Self.content, "local", in: directory)
        try await cluster.withClient { client in
          let info = try await client.upload(fromFile: local, to: "/file")
          #expect(info.size == UInt64(Self.content.count))
        }
      }
      #expect(cluster.state.withLock { $0.disaster == nil })
      #expect(cluster.state.withLock { $0.files["/file"]?.bytes } == Self.content)
      #expect(cluster.state.withLock { $0.appliedCount } == 1)
    }
  }

  @Test("An upload is called the first attempt until all of its data was sent")
  func firstAttempt() async throws {
    try await MockCluster.run { cluster in
      try await withDirectory { directory in
        let local = try self.write(Self.content, "local", in: directory)
        try await cluster.withClient { client in
          _ = try await client.upload(fromFile: local, to: "/one")
          #expect(cluster.state.withLock { $0.uploadHeaders.first?.isFirstAttempt } == true)
          cluster.state.withLock { state in
            state.uploadHeaders = []
            state.diesAfterApplying = true
          }
          _ = try await client.upload(fromFile: local, to: "/two")
        }
      }
      let flags = cluster.state.withLock { $0.uploadHeaders.map(\.isFirstAttempt) }
      #expect(flags.first == true)
      #expect(flags.count > 1)
      #expect(flags.dropFirst().allSatisfy { !$0 })
      #expect(cluster.state.withLock { $0.appliedCount } == 2)
    }
  }

  @Test("A large file that is replaced stays in the trash as long as a small one")
  func trashRetention() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        client.trashRetentionSeconds = 60
        try await client.write(Self.content, to: "/file")
      }
      let header = cluster.state.withLock { $0.uploadHeaders.last }
      #expect(header?.permanent == false && header?.keptSeconds == 60)
    }
  }

  @Test("A small upload from a pipe is repeated")
  func pipe() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.disaster = .init(kind: .death, byteCount: 1 << 19) }
      let content = Array(Self.content[..<(1 << 20)])
      var ends: [CInt] = [0, 0]
      try #require(Glibc.pipe(&ends) == 0)
      let (read, write) = (ends[0], ends[1])
      defer { close(read) }
      try await cluster.withClient { client in
        try await withThrowingTaskGroup(of: Void.self) { group in
          group.addTask {
            try await LocalFile.onThread {
              try LocalFile.write(write, Data(content))
              LocalFile.close(write)
            }
          }
          try await client.upload(fromDescriptor: read, to: "/file")
          try await group.waitForAll()
        }
      }
      #expect(cluster.state.withLock { $0.disaster == nil })
      #expect(cluster.state.withLock { $0.files["/file"]?.bytes } == content)
    }
  }

  @Test("Data that can be read only once is sent to the leader alone")
  func once() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.leader = 2
        state.anyoneTellsRoom = true
      }
      try await Self.eventuallyAnswered(unless: { $0.reason == .notLeader }) {
        try await cluster.withClient(knowing: [0]) { client in
          let content = Self.content
          let begun = Atomic(0)
          var unbuffered = client
          unbuffered.buffersUploads = false
          try await unbuffered.write(to: "/file") { file in
            begun.add(1, ordering: .relaxed)
            try await file.write(content)
          }
          #expect(begun.load(ordering: .relaxed) == 1)
        }
      }
      #expect(cluster.state.withLock { $0.files["/file"]?.bytes } == Self.content)
    }
  }

  @Test("An upload that cannot be read twice is not resumed in the middle")
  func unrepeatable() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.disaster = .init(kind: .deposition, byteCount: 5 << 20) }
      try await cluster.withClient { client in
        let content = Self.content
        let begun = Atomic(0)
        var unbuffered = client
        unbuffered.buffersUploads = false
        await #expect(throws: BlocktreeError.self) {
          try await unbuffered.write(to: "/file") { file in
            begun.add(1, ordering: .relaxed)
            try await file.write(content)
          }
        }
        #expect(begun.load(ordering: .relaxed) == 1)
      }
      #expect(cluster.state.withLock { $0.files["/file"] == nil })
    }
  }

  @Test("A cancelled upload does not replace the file, even if its source ends without an error")
  func cancelledSource() async throws {
    try await MockCluster.run(1) { cluster in
      let former = Array("former".utf8)
      cluster.state.withLock { $0.files["/file"] = .init(inode: 9, bytes: former) }
      try await cluster.withClient(knowing: [0]) { client in
        // The end of the request and the cancellation arrive at nearly the same time, in either order.
        for _ in 0..<50 {
          let (parts, part) = AsyncStream.makeStream(of: [UInt8].self)
          let (begun, begin) = AsyncStream.makeStream(of: Void.self)
          let writing = Task {
            try await client.write(to: "/file") { file in
              for await bytes in parts {
                try await file.write(bytes)
                begin.yield()
              }
            }
          }
          part.yield([1])
          _ = await begun.first { _ in true }
          writing.cancel()
          await #expect(throws: CancellationError.self) { try await writing.value }
        }
        // The process handles this after the cancelled requests.
        try await client.makeDirectory("/last")
      }
      #expect(cluster.state.withLock { $0.files["/file"]?.bytes } == former)
    }
  }

  @Test("An interrupted download resumes at its position", arguments: [MockCluster.Disaster.Kind.death, .deposition])
  func reading(disaster: MockCluster.Disaster.Kind) async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.files["/file"] = .init(inode: 9, bytes: Self.content)
        state.disaster = .init(kind: disaster, byteCount: 5 << 20)
      }
      try await cluster.withClient { client in
        let read = try await client.read("/file", from: 100, count: UInt64(Self.content.count - 1000)) { file in
          var bytes: [UInt8] = []
          for try await part in file { bytes += part }
          return bytes
        }
        #expect(read == Array(Self.content[100..<(Self.content.count - 900)]))
        #expect(cluster.state.withLock { $0.disaster == nil })
      }
    }
  }

  @Test("Data beyond the highest possible offset is a malformed answer")
  func impossibleData() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.files["/file"] = .init(inode: 9, bytes: [1, 2, 3])
        state.ignoresReadRanges = true
      }
      try await cluster.withClient { client in
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.read("/file", from: .max) { file in for try await _ in file {} }
        }
        #expect(error?.reason == .malformedAnswer)
      }
    }
  }

  @Test("A download continues in a later version with the same content")
  func changedAttributes() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.winner = 0
        state.files["/file"] = .init(inode: 9, bytes: Self.content, contentToken: "a1")
        state.disaster = .init(kind: .deposition, byteCount: 5 << 20)
        state.disasterChanges = ("/file", Self.content)
      }
      try await cluster.withClient { client in
        let isComplete: Bool = try await client.readAll("/file").bytes == Self.content
        #expect(isComplete)
      }
      #expect(cluster.state.withLock { $0.files["/file"]?.version } == 2)
    }
  }

  @Test("A download never mixes two versions of a file")
  func changed() async throws {
    try await MockCluster.run { cluster in
      let changed = Self.content.reversed() as [UInt8]
      func prepare() {
        cluster.state.withLock { state in
          state.leader = 0
          state.winner = 0
          state.files["/file"] = .init(inode: 9, bytes: Self.content)
          state.disaster = .init(kind: .deposition, byteCount: 5 << 20)
          state.disasterChanges = ("/file", changed)
        }
      }
      try await cluster.withClient { client in
        prepare()
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.read("/file") { file in
            for try await _ in file {}
          }
        }
        #expect(error?.reason == .conflict)
        // A copy starts from the beginning.
        prepare()
        try await withDirectory { directory in
          try await client.download("/file", toFile: "\(directory)/copy")
          let copy = try Data(contentsOf: URL(fileURLWithPath: "\(directory)/copy"))
          #expect(copy == Data(changed))
        }
      }
    }
  }
}
