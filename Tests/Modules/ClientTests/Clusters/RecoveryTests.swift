// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestDomains
import Testing
import Transport
import Trust

@testable import ClientFixtures

@Suite("Known incarnations of clusters")
struct KnownIncarnationsTests {
  private let domain: TestDomain

  init() throws { self.domain = try TestDomain() }

  /// The incarnation as an answer contains it.
  private func text(
    _ incarnation: UInt64, generation: UInt64 = 1, time: UInt64 = 1, by other: TestDomain? = nil
  ) throws -> String {
    let domain = other ?? self.domain
    return IncarnationHeader.text(
      try RecoveryWarrant(
        signedBy: domain.authority.key, root: domain.root, generation: generation, incarnation: incarnation,
        process: TreePath(parsing: "/node1"), member: 7, issuedAtMilliseconds: time))
  }

  private func known(of directory: String = "") -> KnownIncarnations {
    KnownIncarnations(of: directory, root: self.domain.root)
  }

  @Test("A newer incarnation replaces the known one, and answers of earlier ones are refused")
  func judge() throws {
    let known = self.known()
    #expect(known.checkAndRecordHeader(nil) == .current)
    let third = try self.text(3)
    #expect(known.checkAndRecordHeader(third) == .newer)
    #expect(known.checkAndRecordHeader(third) == .current)
    // The same warrant, signed again.
    #expect(try known.checkAndRecordHeader(self.text(3)) == .current)
    #expect(try known.checkAndRecordHeader(self.text(2)) == .stale(present: 3))
    #expect(known.checkAndRecordHeader(nil) == .stale(present: 3))
    // Of two warrants for the same incarnation, the later one counts.
    #expect(try known.checkAndRecordHeader(self.text(3, time: 2)) == .newer)
    #expect(known.checkAndRecordHeader(third) == .stale(present: 3))
    #expect(known.incarnation(of: 1) == 3 && known.incarnation(of: 2) == 1)
  }

  @Test("Each directory has its own incarnation, independent of those above and beside it")
  func directories() throws {
    let known = self.known()
    let (site, other) = (try TreePath(parsing: "/site-b"), try TreePath(parsing: "/site-c"))
    #expect(try known.checkAndRecordHeader(self.text(3)) == .newer)
    #expect(known.checkAndRecordHeader(nil, from: site) == .current)
    #expect(try known.checkAndRecordHeader(self.text(2, generation: 5), from: site) == .newer)
    #expect(try known.checkAndRecordHeader(self.text(2, generation: 5), from: site) == .current)
    // Both clusters were recovered.
    #expect(
      known.checkAndRecordHeader(nil, from: site) == .stale(present: 2)
        && known.checkAndRecordHeader(nil) == .stale(present: 3))
    #expect(known.checkAndRecordHeader(nil, from: other) == .current)
    // Warrants of the root cluster are not valid for others, nor the reverse.
    #expect(try known.checkAndRecordHeader(self.text(3), from: site) == .stale(present: 2))
    #expect(try known.checkAndRecordHeader(self.text(9, generation: 5)) == .stale(present: 3))
    // A directory that was created again has another generation.
    #expect(try known.checkAndRecordHeader(self.text(2, generation: 8), from: site) == .newer)
    #expect(try known.checkAndRecordHeader(self.text(3, generation: 5), from: site) == .stale(present: 2))
    #expect(known.incarnation(of: 1) == 3 && known.incarnation(of: 5) == 2 && known.incarnation(of: 8) == 2)
  }

  @Test("Gateways, and a new cluster of the same directory, need no warrant")
  func withoutWarrant() throws {
    let known = self.known()
    let site = try TreePath(parsing: "/site")
    #expect(try known.checkAndRecordHeader(self.text(2, generation: 5), from: site) == .newer)
    for generation: UInt64 in [0, 8] {
      #expect(known.checkAndRecordHeader(nil, storedGeneration: generation, from: site) == .current, "\(generation)")
    }
    // Former members, also of releases that do not name their generation.
    for generation: UInt64? in [5, 4, nil] {
      let status = known.checkAndRecordHeader(nil, storedGeneration: generation, from: site)
      #expect(status == .stale(present: 2), "\(String(describing: generation))")
    }
    // The new cluster was recovered, too.
    #expect(try known.checkAndRecordHeader(self.text(2, generation: 8), from: site) == .newer)
    #expect(known.checkAndRecordHeader(nil, storedGeneration: 8, from: site) == .stale(present: 2))
  }

  @Test("A claim needs a warrant signed by the root principal")
  func forged() throws {
    let known = self.known()
    let stranger = try TestDomain()
    let long = String(repeating: "A", count: IncarnationHeader.characterCountMax + 4)
    for text in ["", "1/2", "AAAA", long, try self.text(9, by: stranger)] {
      #expect(known.checkAndRecordHeader(text) == .stale(present: 1), "\(text.prefix(40))")
    }
    #expect(known.checkAndRecordHeader(nil) == .current && known.incarnation(of: 1) == 1)
  }

  @Test("Incarnations are stored in the profile, and never decrease")
  func file() async throws {
    try await withDirectory { directory in
      let (one, other) = (self.known(of: directory), self.known(of: directory))
      _ = one.checkAndRecordHeader(try self.text(5))
      await one.save()
      // This client knows older incarnations, and has not read the file.
      _ = other.checkAndRecordHeader(try self.text(4))
      _ = other.checkAndRecordHeader(try self.text(2, generation: 7), from: try TreePath(parsing: "/site"))
      await other.save()
      let next = self.known(of: directory)
      #expect(next.incarnation(of: 1) == 5 && next.incarnation(of: 7) == 2 && next.incarnation(of: 2) == 1)
      #expect(try next.checkAndRecordHeader(self.text(4)) == .stale(present: 5))
      #expect(try next.checkAndRecordHeader(nil, from: TreePath(parsing: "/site")) == .stale(present: 2))
      #expect(try next.checkAndRecordHeader(nil, from: TreePath(parsing: "/other")) == .current)
    }
  }

  @Test("Incarnations are not stored if the user named the processes, which may serve an old backup")
  func namedProcesses() async throws {
    try await withDirectory { directory in
      let named = KnownIncarnations(of: directory, root: self.domain.root, savesReportedRecoveries: false)
      let text = try self.text(2)
      #expect(named.checkAndRecordHeader(text) == .newer)
      await named.saveReportedRecoveries()
      #expect(self.known(of: directory).checkAndRecordHeader(nil) == .current)
      // After this client has performed a recovery.
      await named.save()
      #expect(self.known(of: directory).checkAndRecordHeader(nil) == .stale(present: 2))
    }
  }

  @Test("A warrant that is deleted from the file is given up, except by mounts, and is never written back")
  func givenUp() async throws {
    try await withDirectory { directory in
      let (root, file, start) = (self.domain.root, directory + "/lives.json", ContinuousClock.now)
      let known = self.known(of: directory)
      _ = known.checkAndRecordHeader(try self.text(2))
      await known.save()
      let mount = KnownIncarnations(of: directory, root: root, keepsDeletedWarrants: true)
      let trust = KnownTrust(of: "", root: root, incarnations: known)
      await known.giveUpDeletedWarrants(at: start)
      try "{".write(toFile: file, atomically: true, encoding: .utf8)
      await known.giveUpDeletedWarrants(at: start + .seconds(10))
      try FileManager.default.removeItem(atPath: file)
      // Too soon after the last check.
      await known.giveUpDeletedWarrants(at: start + .seconds(11))
      #expect(known.checkAndRecordHeader(nil) == .stale(present: 2))
      #expect(trust.current.warrants.count == 1)
      for each in [known, mount] {
        await each.save()
        await each.giveUpDeletedWarrants(at: start + .seconds(20))
      }
      #expect(!FileManager.default.fileExists(atPath: file))
      #expect(known.checkAndRecordHeader(nil) == .current)
      #expect(trust.current.warrants.isEmpty)
      #expect(mount.checkAndRecordHeader(nil) == .stale(present: 2))
    }
  }

  @Test("Two recovered directories can have names that are equal as text")
  func equalNames() async throws {
    try await withDirectory { directory in
      let known = self.known(of: directory)
      for (name, generation) in [("/caf\u{e9}", 5), ("/cafe\u{301}", 7)] as [(String, UInt64)] {
        let place = try TreePath(parsing: name)
        #expect(try known.checkAndRecordHeader(self.text(2, generation: generation), from: place) == .newer)
      }
      await known.save()
      let read = self.known(of: directory)
      #expect(Set([5, 7].map { read.incarnation(of: $0) }) == [1, 2])
    }
  }

  @Test("Files of a former version, which only had the root cluster, are read")
  func formerFile() async throws {
    try await withDirectory { directory in
      let text = "{\"1\": \"\(try self.text(4))\"}"
      try text.write(toFile: directory + "/lives.json", atomically: true, encoding: .utf8)
      chmod(directory + "/lives.json", 0o600)
      chmod(directory, 0o700)
      #expect(self.known(of: directory).checkAndRecordHeader(nil) == .stale(present: 4))
    }
  }

  @Test("A damaged file is ignored")
  func damaged() async throws {
    try await withDirectory { directory in
      for text in ["", "{", "{\"1\": -2}", "[]", "{\"1\": \"AAAA\"}"] {
        try text.write(toFile: directory + "/lives.json", atomically: true, encoding: .utf8)
        #expect(self.known(of: directory).incarnation(of: 1) == 1, "\(text)")
      }
    }
  }
}

@Suite("The survey before a recovery")
struct RecoverySurveyTests {
  private typealias Status = Blocktree_V1_ClusterServiceGetStatusResponse

  /// The last term and index in a member's log. A missing log means that the member does not answer.
  private struct Log {
    var term: UInt64 = 3
    var index: UInt64 = 10
    var incarnation: UInt64 = 1
    var leader = ""
  }

  /// A survey for a recovery with the first member.
  private func survey(_ logs: [Log?], learners: Set<Int> = [], known: UInt64 = 1) -> RecoverySurvey {
    let members: [ClusterOverview.Member] = logs.enumerated().map { number, log in
      let member = Blocktree_V1_ClusterMember.with {
        $0.member = UInt64(number + 1)
        $0.process = "/node\(number + 1)"
        $0.vote = learners.contains(number) ? .learner : .voter
      }
      guard let log else { return .init(member, own: .failure(BlocktreeError(code: .unavailable, message: ""))) }
      return .init(member, own: .success(self.status(number, log)))
    }
    return RecoverySurvey(survivor: self.status(0, logs[0] ?? Log()), members: members, known: known)
  }

  private func status(_ number: Int, _ log: Log) -> Status {
    .with {
      $0.member = UInt64(number + 1)
      $0.process = "/node\(number + 1)"
      $0.lastLogTerm = log.term
      $0.lastLogIndex = log.index
      $0.incarnation = log.incarnation
      if !log.leader.isEmpty { $0.leader.process = log.leader }
    }
  }

  @Test("A member that may be running is not taken for lost")
  func unknownLog() {
    let errors: [(BlocktreeError.Code, BlocktreeError.Reason?)] = [
      (.deadlineExceeded, nil), (.unauthenticated, .credentialRefused), (.unavailable, .notServing),
      (.unavailable, .peerUnreachable), (.unimplemented, nil), (.failedPrecondition, .wrongMember),
    ]
    let members = errors.enumerated().map { number, error in
      ClusterOverview.Member(
        .with { $0.process = "/n\(number)" }, own: .failure(BlocktreeError(code: error.0, reason: error.1, message: ""))
      )
    }
    let survey = RecoverySurvey(survivor: self.status(0, Log()), members: members, known: 1)
    #expect(survey.processesWithUnknownLogs == ["/n0", "/n1", "/n2"])
  }

  @Test("A rolled-back member does not count for a majority")
  func rolledBack() {
    var members = self.survey([Log(), Log(), nil]).members
    var status = self.status(1, Log())
    status.isRolledBack = true
    members[1] = .init(members[1].member, own: .success(status))
    #expect(RecoverySurvey(survivor: self.status(0, Log()), members: members, known: 1).objections == [])
  }

  @Test("The only survivor of three members may recover, from the latest known incarnation")
  func alone() {
    let survey = self.survey([Log(), nil, nil])
    #expect(survey.objections == [] && survey.best == "/node1" && survey.incarnation == 1)
    #expect(self.survey([Log(incarnation: 2), nil, nil], known: 7).incarnation == 7)
    #expect(self.survey([Log(incarnation: 0), nil, nil], known: 0).incarnation == 1)
  }

  @Test("A member that claims the highest possible incarnation breaks the schema")
  func lastIncarnation() async throws {
    let survey = self.survey([Log(), Log(incarnation: .max), nil])
    try await MockCluster.run { cluster in
      try await cluster.withClient { client in
        let error = await #expect(throws: BlocktreeError.self) {
          _ = try await client.cluster.recover(survey, rootKey: "/missing")
        }
        #expect(error?.reason == .malformedAnswer)
      }
    }
  }

  @Test("A process with a later log is named: terms are compared first, then indexes")
  func longer() {
    let five: [Log?] = [Log(term: 3, index: 10), Log(term: 3, index: 11), nil, nil, nil]
    #expect(self.survey(five).objections == [.longerLog("/node2")])
    #expect(self.survey(five).best == "/node2")
    let later = self.survey([Log(term: 3, index: 99), Log(term: 4, index: 2), nil, nil, nil])
    #expect(later.objections == [.longerLog("/node2")] && later.best == "/node2")
    let same = self.survey([Log(), Log(), nil, nil, nil])
    #expect(same.objections == [] && same.best == "/node1")
    let shorter = self.survey([Log(term: 4, index: 2), Log(term: 3, index: 99), nil, nil, nil])
    #expect(shorter.objections == [] && shorter.best == "/node1")
  }

  @Test("A recovery is refused if a majority answers, a leader is known, or it was already done")
  func others() {
    #expect(self.survey([Log(), Log(), nil]).objections == [.majorityAnswers(2, of: 3)])
    // Learners do not count.
    #expect(self.survey([Log(), nil, nil, Log(), Log()], learners: [3, 4]).objections == [])
    let led = self.survey([Log(), Log(leader: "/node3"), nil, nil, nil])
    #expect(led.objections == [.leaderKnown(by: "/node2", leader: "/node3")])
    let done = self.survey([Log(), Log(incarnation: 2), nil])
    #expect(done.objections == [.laterLife("/node2", incarnation: 2)])
    #expect(done.best == "/node2" && done.incarnation == 2)
  }
}
