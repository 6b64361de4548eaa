// SPDX-License-Identifier: Apache-2.0

import Backups
import BlocktreeClient
import BlocktreeSchema
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing

@testable import ClientFixtures

@Suite("Changes of open files", .timeLimit(.minutes(15)))
struct OpenFileChangeTests {
  private func content(_ cluster: MockCluster) -> String {
    cluster.state.withLock { String(decoding: $0.files["/file"]?.bytes ?? [], as: UTF8.self) }
  }

  @Test("A change is applied once if its answer is lost")
  func lostAnswers() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          func losing<Result>(_ body: () async throws -> Result) async throws -> Result {
            cluster.state.withLock { $0.lostAnswerCount = 2 }
            return try await body()
          }
          #expect(try await losing { try await file.write(Array("one ".utf8), at: nil) }.size == 4)
          #expect(try await losing { try await file.write(Array("two ".utf8), at: nil) }.size == 8)
          #expect(try await losing { try await file.write(Array("O".utf8), at: 0) }.size == 8)
          #expect(try await losing { try await file.truncate(to: 7) }.size == 7)
          var changes = AttributeChanges()
          changes.mode = 0o600
          _ = try await losing { try await file.setAttributes(changes) }
          #expect(self.content(cluster) == "One two")
          #expect(cluster.state.withLock { $0.appliedCount } == 5)
        }
      }
    }
  }

  @Test("A client gets the lock that was granted to it although two processes were lost before they answered")
  func lostLock() async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { $0.lostLockRequestCount = 2 }
      try await cluster.withClient(knowing: [0]) { client in
        let token = try await client.withLockedFile("/file", .exclusive, patience: .seconds(60)) { $0 }
        #expect(token == 1)
      }
    }
  }

  @Test("The task that relies on a lock is cancelled if the only process stops, however long calls may take")
  func stoppedLockHolder() async throws {
    try await MockCluster.run(1) { cluster in
      // Longer than the test may take.
      let configuration = ClientConfiguration(timeout: .seconds(3_600))
      try await cluster.withClient(knowing: [0], configuration: configuration) { client in
        let error = await #expect(throws: BlocktreeError.self) {
          try await client.withLockedFile("/file", .exclusive) { _ in
            cluster.members[0].freeze()
            try await Task.sleep(for: .seconds(3_600))
          }
        }
        #expect(error?.reason == .fenced)
      }
    }
  }

  @Test("A lock is taken over if its process answers, but no longer extends the lease")
  func expiringLease() async throws {
    try await MockCluster.run(1) { cluster in
      cluster.state.withLock { $0.leaseMs = 16_000 }
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withLockedFile("/file", .exclusive) { _ in
          cluster.state.withLock { $0.expiringFile = $0.lockHolder }
          try await eventually("another open file has the lock") {
            cluster.state.withLock { $0.lockHolder != $0.expiringFile }
          }
        }
      }
    }
  }

  @Test("A lock is taken over at another process if the addresses of the former one do not answer")
  func unreachableLockHolder() async throws {
    // Connecting to all of them takes longer than the lease.
    let silentPorts = try (0..<4).map { _ in try SilentPort() }
    let addresses = silentPorts.map { "\($0.address)" }
    try await MockCluster.run(2) { cluster in
      cluster.state.withLock { state in
        state.leaseMs = 30_000
        state.findings = { _ in
          .with {
            $0.found.directory = "/"
            $0.found.processes = [
              .with {
                $0.path = "/node1"
                $0.addresses = addresses
              }
            ]
          }
        }
      }
      try await cluster.withClient(knowing: [0, 1]) { client in
        try await client.withLockedFile("/file", .exclusive) { _ in
          cluster.state.withLock { $0.leader = 1 }
          cluster.members[0].kill()
          try await eventually("the other process has the lock") {
            cluster.state.withLock { $0.lockHolder?.hasPrefix("/node2@") ?? false }
          }
        }
      }
    }
    withExtendedLifetime(silentPorts) {}
  }

  @Test("A backup store in a domain stays locked when the process that has its file open stops")
  func lostBackupLock() async throws {
    try await MockCluster.run(2) { cluster in
      // Longer than a busy machine needs to reach the other process.
      cluster.state.withLock { $0.leaseMs = 30_000 }
      try await cluster.withClient(knowing: [0, 1]) { client in
        try await DomainBackupLocation("/backups", of: client).withLock(on: "marker", isShared: false) {
          cluster.state.withLock { $0.leader = 1 }
          cluster.members[0].kill()
          try await eventually("the other process has the lock") {
            cluster.state.withLock { $0.lockHolder?.hasPrefix("/node2@") ?? false }
          }
        }
      }
    }
  }

  @Test("A change is applied once if the process dies and the file is reopened at another one")
  func lostProcess() async throws {
    try await MockCluster.run(2) { cluster in
      try await cluster.withClient(knowing: [0, 1]) { client in
        let change = OpenFileChange()
        try await client.withOpenFile("/file", writes: true) { file in
          _ = try await file.write(Array("one ".utf8), at: nil)
          cluster.state.withLock { $0.diesAfterApplying = true }
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.write(Array("two ".utf8), at: nil, as: change)
          }
          #expect(error?.mayBeDone == true)
        }
        try await client.withOpenFile("/file", writes: true) { file in
          #expect(file.address.hasPrefix("/node2@"))
          _ = try await file.write(Array("two ".utf8), at: nil, as: change)
          _ = try await file.write(Array("three".utf8), at: nil)
        }
        #expect(self.content(cluster) == "one two three")
      }
    }
  }

  @Test("A change fails soon if the process stops, and can be repeated at another one")
  func stoppedProcess() async throws {
    try await MockCluster.run { cluster in
      // Less than the transport's keepalive.
      try await cluster.withClient(configuration: ClientConfiguration(timeout: .seconds(50))) { client in
        var client = client
        client.reopensFiles = true
        let change = OpenFileChange()
        try await client.withOpenFile("/file", writes: true) { file in
          _ = try await file.write(Array("one ".utf8), at: nil)
          cluster.members[0].freeze()
          cluster.state.withLock { $0.leader = 1 }
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.write(Array("two".utf8), at: nil, as: change)
          }
          #expect(error?.code == .unavailable)
        }
        try await client.withOpenFile("/file", writes: true) { file in
          _ = try await file.write(Array("two".utf8), at: nil, as: change)
        }
        #expect(self.content(cluster) == "one two")
      }
    }
  }

  @Test("A change of any size is abandoned if the process receives it but never answers", arguments: [false, true])
  func silentProcess(isMount: Bool) async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        var client = client
        (client.timeout, client.reopensFiles) = (.seconds(3), isMount)
        try await client.withOpenFile("/file", writes: true) { file in
          cluster.state.withLock { $0.holdsWrites = true }
          defer { cluster.state.withLock { $0.holdsWrites = false } }
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.write([UInt8](repeating: 1, count: 1 << 20), at: 0)
          }
          #expect(error?.code == .deadlineExceeded)
        }
      }
    }
  }

  @Test("A change is repeated while the process is busy, for instance during an election")
  func busyProcess() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        var client = client
        client.reopensFiles = true
        try await client.withOpenFile("/file", writes: true) { file in
          // More attempts than the time limit for a missing process would allow.
          cluster.state.withLock { $0.busyCount = 40 }
          _ = try await file.write(Array("one".utf8), at: nil)
          #expect(self.content(cluster) == "one")
          #expect(cluster.state.withLock { $0.busyCount } == 0)
        }
      }
    }
  }

  @Test("A change has an unknown outcome if the file is lost after the answer")
  func lostFile() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          cluster.state.withLock { ($0.lostAnswerCount, $0.losesOpenFiles) = (1, true) }
          let doubt = await #expect(throws: BlocktreeError.self) { try await file.write(Array("one".utf8), at: nil) }
          #expect(doubt?.code == .unavailable)
          #expect(self.content(cluster) == "one")
          let refusal = await #expect(throws: BlocktreeError.self) { try await file.write(Array("two".utf8), at: nil) }
          #expect(refusal?.reason == .noSuchActor)
          #expect(self.content(cluster) == "one")
        }
      }
    }
  }

  @Test("Changes of open files have their own numbers, independent of other operations")
  func numbering() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/one")
        try await client.withOpenFile("/file", writes: true) { file in
          for number in 0..<3 { _ = try await file.write([UInt8(number)], at: nil) }
          // The write may still be in progress while a thousand small operations complete.
          _ = try await file.write([UInt8](repeating: 1, count: 1 << 20), at: 0)
        }
        try await client.makeDirectory("/two")
      }
      let numbers = cluster.state.withLock { $0.results.keys.compactMap { $0.split(separator: ":").last }.sorted() }
      #expect(numbers == ["1", "1", "1", "2", "2", "3"])
    }
  }

  @Test("A change overtaken by a thousand others gets a new number, unless it may have been applied")
  func overtaken() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          cluster.state.withLock { $0.overtakenCount = 1 }
          _ = try await file.write(Array("one".utf8), at: nil)
          let change = OpenFileChange()
          _ = try await file.write(Array(" two".utf8), at: nil, as: change)
          cluster.state.withLock { $0.overtakenCount = 1 }
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.write(Array(" two".utf8), at: nil, as: change)
          }
          #expect(error?.reason == .operationTooOld)
          #expect(self.content(cluster) == "one two")
        }
      }
    }
  }

  @Test("A change repeated because it was out of order gets a new number")
  func outOfOrder() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          let change = OpenFileChange()
          cluster.state.withLock { $0.outOfOrderCount = 1 }
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.write(Array("one".utf8), at: nil, as: change)
          }
          #expect(error?.reason == .outOfOrder)
          // A thousand other operations complete meanwhile.
          cluster.state.withLock { $0.overtakenCount = 1 }
          _ = try await file.write(Array("one".utf8), at: nil, as: change)
          #expect(self.content(cluster) == "one")
        }
      }
    }
  }

  @Test("A change gets a new number if its session is forgotten, unless it may have been applied")
  func lostSession() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          _ = try await file.write(Array("one ".utf8), at: nil)
          cluster.state.withLock { $0.sessions = [] }
          let change = OpenFileChange()
          _ = try await file.write(Array("two".utf8), at: nil, as: change)
          cluster.state.withLock { $0.sessions = [] }
          let error = await #expect(throws: BlocktreeError.self) {
            try await file.write(Array("two".utf8), at: nil, as: change)
          }
          #expect(error?.reason == .sessionUnknown)
          #expect(self.content(cluster) == "one two")
        }
      }
    }
  }
}
