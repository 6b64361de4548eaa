// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Synchronization
import TestSupport
import Testing

@Suite("A bank on three real nodes", .needsMake, .timeLimit(.minutes(15)), .timed)
struct BankTests {
  @Test("while leaders are killed, each audit finds the total, and a deposed lock holder changes nothing")
  func killedLeaders() async throws {
    var random = SeededRandom()
    let seeds = (0..<8).map { _ in random.next() }
    try await DaemonCluster.with(3) { cluster in
      let bank = Bank(cluster)
      try await bank.withClient { try await bank.open($0) }
      try await withThrowingTaskGroup(of: Void.self) { group in
        for (teller, seed) in seeds.enumerated() {
          group.addTask { try await bank.withClient { try await bank.transfer(as: teller, seed: seed, $0) } }
        }
        group.addTask { try await bank.withClient { try await bank.audit($0) } }
        group.addTask { try await bank.withClient { try await bank.loseLock($0) } }
        group.addTask { try await bank.killLeaders() }
        for try await _ in group {}
      }
      print("The bank's counts: \(bank.counts.withLock { $0 })")
    }
  }
}

/// The programs of the test. None of them tolerates an error.
private final class Bank: Sendable {
  struct Counts {
    var kills = 0
    var audits = 0
    var transfers = 0
    var attempts = 0
    var lockHolders = 0
    var fencedTransactions = 0
  }

  private static let accounts = (0..<10).map { "account-\($0)" }
  private static let killCount = usually(2, soak: 10)
  private static let killInterval: Duration = .seconds(usually(3, soak: 10))

  private let cluster: DaemonCluster
  let counts = Mutex(Counts())

  init(_ cluster: DaemonCluster) { self.cluster = cluster }

  private var isOpen: Bool {
    self.counts.withLock { $0.kills < Self.killCount || $0.audits < 100 || $0.fencedTransactions == 0 }
  }

  private static func bytes(_ number: Int) -> [UInt8] { Array("\(number)".utf8) }

  private static func number(_ file: FileContent?) throws -> Int {
    let bytes = try #require(file).bytes
    return try #require(Int(String(decoding: bytes, as: UTF8.self)))
  }

  func withClient(_ body: (Client) async throws -> Void) async throws {
    let patient = ClientConfiguration(timeout: .seconds(120))
    try await BlocktreeClient.withClient(self.cluster.profile, configuration: patient) { try await body($0.permanent) }
  }

  func open(_ client: Client) async throws {
    try await client.makeDirectory("/bank")
    try await client.transact(in: "/bank") { bank in
      for account in Self.accounts { bank.write(Self.bytes(100), to: account) }
    }
  }

  /// Each transfer also raises the teller's own counter, which shows a lost or repeated transaction.
  func transfer(as teller: Int, seed: UInt64, _ client: Client) async throws {
    var random = SeededRandom(seed: seed)
    let counter = "teller-\(teller)"
    try await client.write(Self.bytes(0), to: "/bank/\(counter)")
    var count = 0
    repeat {
      let (pair, amount) = (Self.accounts.shuffled(using: &random), Int.random(in: 1...20, using: &random))
      let changes = [pair[0]: -amount, pair[1]: amount, counter: 1]
      try await client.transact(in: "/bank") { bank in
        self.counts.withLock { $0.attempts += 1 }
        let files = try await bank.readFiles([pair[0], pair[1], counter])
        try #require(try Self.number(files[counter]) == count)
        for file in files.files {
          bank.write(Self.bytes(try Self.number(file) + changes[file.path, default: 0]), to: file.path)
        }
      }
      count += 1
      self.counts.withLock { $0.transfers += 1 }
    } while self.isOpen
    #expect(try await client.readAll("/bank/\(counter)").bytes == Self.bytes(count))
  }

  /// The last audit begins after the deposed holder's attempt.
  func audit(_ client: Client) async throws {
    while true {
      let isLast = !self.isOpen
      let accounts = try await client.readFiles(in: "/bank").files.filter { $0.path.hasPrefix("account-") }
      let balances = try accounts.map(Self.number)
      try #require(balances.count == 10 && balances.reduce(0, +) == 1_000, "\(balances)")
      self.counts.withLock { $0.audits += 1 }
      if isLast { return }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  /// The first holder loses its lock with the leader, and tries to create money once the next holder has the lock.
  func loseLock(_ client: Client) async throws {
    @Sendable func write(_ number: Int, to path: String, token: UInt64) async throws {
      try await client.transact(in: "/bank") { bank in
        bank.requireLock("lock", token: token)
        bank.write(Self.bytes(number), to: path)
      }
    }
    let deposed = try await client.withOpenFile("/bank/lock", writes: true, creating: 0o644) { file in
      let token = try await file.lock(.exclusive)
      try await write(1, to: "manager", token: token)
      self.counts.withLock { $0.lockHolders += 1 }
      try await eventually("the leader is killed") { self.counts.withLock { $0.kills > 0 } }
      return token
    }
    try await client.withLockedFile("/bank/lock", .exclusive) { token in
      try await write(2, to: "manager", token: token)
      self.counts.withLock { $0.lockHolders += 1 }
      for path in ["manager", Self.accounts[0]] {
        let error = await #expect(throws: BlocktreeError.self) { try await write(1_000_000, to: path, token: deposed) }
        #expect(error?.reason == .fenced && error?.mayBeDone == false)
      }
    }
    #expect(try await client.readAll("/bank/manager").bytes == Self.bytes(2))
    self.counts.withLock { $0.fencedTransactions += 2 }
  }

  func killLeaders() async throws {
    try await eventually("a program has the lock") { self.counts.withLock { $0.lockHolders > 0 } }
    var due = ContinuousClock.now
    for _ in 0..<Self.killCount {
      let before = self.counts.withLock { $0 }
      try await eventually("transfers and audits finish under this leader") {
        self.counts.withLock { $0.transfers > before.transfers + 8 && $0.audits > before.audits + 1 }
      }
      try await Task.sleep(until: due)
      due = .now + Self.killInterval
      let leader = try await self.cluster.leader()
      await self.cluster.kill(leader)
      self.counts.withLock { $0.kills += 1 }
      try await self.cluster.start(leader)
      try await self.cluster.settle()
    }
  }
}
