// SPDX-License-Identifier: Apache-2.0

import Administration
import Trees
import ArgumentParser
import BlocktreeClient
import BlocktreeSchema
import Foundation
import NIOCore
import SwiftProtobuf
import Testing
import Transport
import Trust

@testable import btrpc

/// Tests the conclusions that `btrpc doctor` draws from facts.
@Suite("The diagnosis of a domain")
struct DiagnosisTests {
  private typealias Status = Blocktree_V1_ClusterServiceGetStatusResponse

  private static let now = Timestamp(seconds: 1_800_000_000, fraction: 0)
  private static let day: Int64 = 86_400

  /// The status that a member reports. Member 1 leads and hears all others.
  private static func status(_ number: UInt64, of count: UInt64 = 3, in directory: String = "") -> Status {
    .with { status in
      status.generation = 1
      status.member = number
      status.process = "\(directory)/node\(number)"
      status.role = number == 1 ? .leader : .follower
      status.term = 7
      status.leader.member = 1
      status.leader.process = "\(directory)/node1"
      status.isWritable = true
      status.release = "1.0.0"
      status.disk = .with {
        $0.allocatedBytes = 10 << 30
        $0.freeBytes = 100 << 30
      }
      status.members = (1...count).map { other in
        .with {
          $0.member = other
          $0.process = "\(directory)/node\(other)"
          $0.addresses = ["10.0.0.\(other):7777"]
          $0.vote = .voter
          if number == 1 { $0.progress.isWritable = true }
        }
      }
    }
  }

  private static func process(
    _ status: Status, way: ProcessExamination.ConnectionRoute = .dialled, clock: Duration = .zero,
    certificateDays: Int64 = 3_650
  ) -> DomainFacts.Process {
    let end = Timestamp(seconds: self.now.seconds + certificateDays * self.day, fraction: 0)
    let notice = Timestamp(seconds: end.seconds - 31 * self.day, fraction: 0)
    return DomainFacts.Process(
      path: status.process, addresses: ["10.0.0.\(status.member):7777"], services: ["sector", "filesystem"],
      answer: .success(
        ProcessExamination(
          process: status.process, way: way, certificateEnd: end, certificateNotice: notice,
          clock: .init(lead: clock, uncertainty: .milliseconds(5)), status: .success(status))))
  }

  private static func silent(_ number: Int, _ fault: ConnectionFault, in directory: String = "") -> DomainFacts.Process
  {
    DomainFacts.Process(
      path: "\(directory)/node\(number)", addresses: ["10.0.0.\(number):7777"], services: ["sector", "filesystem"],
      answer: .failure(fault))
  }

  private static func diagnosis(
    _ processes: [DomainFacts.Process], _ change: (inout DomainFacts) -> Void = { _ in }
  ) -> Diagnosis {
    var facts = DomainFacts(now: self.now, release: "1.0.0", processes: processes)
    change(&facts)
    return Diagnosis(facts)
  }

  /// Three healthy members, which `change` can modify.
  private static func members(_ change: (Int, inout Status) -> Void = { _, _ in }) -> [DomainFacts.Process] {
    (1...3).map { number in
      var status = self.status(UInt64(number))
      change(number, &status)
      return self.process(status)
    }
  }

  private func expect(
    _ diagnosis: Diagnosis, _ expected: [(Finding.Severity, String)], _ place: SourceLocation = #_sourceLocation
  ) {
    #expect(diagnosis.findings.map(\.severity) == expected.map(\.0), sourceLocation: place)
    #expect(diagnosis.findings.map(\.problem) == expected.map(\.1), sourceLocation: place)
    #expect(diagnosis.isWell == expected.allSatisfy { $0.0 == .info }, sourceLocation: place)
    // Two lines for each remark, three for each problem, and one if all is well.
    let count = expected.reduce(0) { $0 + ($1.0 == .info ? 2 : 3) }
    #expect(diagnosis.lines.count == count + (diagnosis.isWell ? 1 : 0), sourceLocation: place)
  }

  @Test("A storage-only leader is a problem only beside a voter with keys that answers")
  func keylessLeader() {
    var members = Self.members()
    for index in 0..<2 { members[index].services = ["sector"] }
    let diagnosis = Self.diagnosis(members)
    self.expect(
      diagnosis, [(.warning, "the storage-only node /node1 leads, so tasks wait and the trash does not expire")])
    #expect(diagnosis.findings.first?.command == "btrpc cluster transfer --to /node3")
    members[2].services = ["sector"]
    self.expect(Self.diagnosis(members), [])
    self.expect(
      Self.diagnosis(members) { $0.isolatedKeylessSites = ["/vault"] },
      [
        (
          .info,
          "no member of the key-isolated site /vault has keys, so its trash never expires, and removed users can keep "
            + "its key"
        )
      ])
  }

  @Test("A storage-only node that has kept its directory's key is a problem")
  func demotedNode() {
    let diagnosis = Self.diagnosis(Self.members()) { $0.demotedNodes = ["/node2"] }
    self.expect(
      diagnosis, [(.warning, "the storage-only node /node2 still has the key of /, so it can read the files")])
    #expect(diagnosis.findings.first?.command == "btrpc node remove /node2")
  }

  @Test("An isolated directory whose key only nodes hold is a remark, with the command that grants the key")
  func nodeOnlyKey() {
    let diagnosis = Self.diagnosis(Self.members { _, _ in }) { ($0.nodeOnlyKeys, $0.owner) = (["/my vault"], "/ann") }
    #expect(diagnosis.isWell && diagnosis.findings.map(\.command) == ["btrpc grant '/my vault' /ann --key"])
  }

  @Test("Members from before a restore are a problem, although they have a leader")
  func formerIncarnation() {
    var restored = Self.status(1, of: 1)
    restored.incarnation = 2
    let diagnosis = Self.diagnosis([Self.process(restored)] + Self.members { $1.incarnation = 1 }.dropFirst())
    #expect(!diagnosis.isWell && diagnosis.findings.first?.about == ["/node2", "/node3"])
    #expect(diagnosis.findings.first?.command == "btnode rejoin --dir DIR")
    // The others were recovered after the backup.
    (restored.member, restored.members[0].member, restored.leader.member, restored.term) = (9, 9, 9, 1 << 32)
    let twins = Self.diagnosis([Self.process(restored)] + Self.members { $1.incarnation = 2 }.dropFirst())
    #expect(twins.findings.first?.about == ["/node2", "/node3"])
  }

  @Test("An old image of a removed node must be stopped, even if its term is higher")
  func removedImage() {
    var image = Self.status(4, of: 4)
    image.members.removeFirst(3)
    (image.role, image.leader.member, image.term) = (.leader, 4, 99)
    let diagnosis = Self.diagnosis(Self.members() + [Self.process(image)]) { $0.revokedNodes = ["/node4"] }
    let problems = diagnosis.findings.map(\.problem)
    #expect(problems.contains("/node4 was removed, but still runs with its revoked key and old data"))
    #expect(!problems.contains { $0.contains("before the restore") })
  }

  @Test("Backups that all share the store's disk are a remark, and an incomplete one is a problem")
  func backupsBesideStore() {
    func diagnosis(_ disks: [UInt8], lostFiles: [String]? = nil) -> Diagnosis {
      var status = Self.status(1, of: 1)
      status.disk.deviceHashes = [Data([9]), Data([1])]
      return Self.diagnosis([Self.process(status)]) { facts in
        facts.backups = disks.map { disk in
          var plan = BackupPlan(target: "/\(disk)", since: Self.now.seconds)
          (plan.memory.generation, plan.memory.lastBackup, plan.memory.lostFiles) = (1, Self.now.seconds, lostFiles)
          return plan
        }
        for disk in disks { facts.backupDisks["/\(disk)"] = DiskSet(hashes: [[8], [disk]]) }
      }
    }
    self.expect(diagnosis([1]), [(.info, "all backups of / are on the same disk as the store of /node1")])
    self.expect(diagnosis([1, 2]), [])
    self.expect(
      diagnosis([2], lostFiles: ["1:9"]), [(.warning, "the last backup at /2 is incomplete: it lacks data of 1:9")])
  }

  @Test("A store that a btrfs mirror cannot repair is a problem")
  func unprotectedStore() {
    self.expect(
      Self.diagnosis(Self.members { $1.disk.disablesMirrorRepair = $0 == 2 }),
      [(.warning, "btrfs cannot repair the store of /node2, because copy-on-write is off")])
  }

  @Test("a failing job is named with its process, its start, and its error if known", arguments: ["", "no room"])
  func failingJob(error: String) {
    var job: Blocktree_V1_ClusterFailingJob = Blocktree_V1_ClusterFailingJob()
    (job.name, job.durationSeconds, job.lastError) = ("counting", 3_600, error)
    let processes: [DomainFacts.Process] = Self.members { number, status in
      if number == 2 { status.failingJobs = [job] }
    }
    let since: String = Format.time(Timestamp(seconds: Self.now.seconds - 3_600, fraction: 0))
    let problem: String = "counting has been failing on /node2 since \(since)"
    self.expect(Self.diagnosis(processes), [(.warning, error.isEmpty ? problem : "\(problem): no room")])
  }

  @Test("A distant leader is a problem, unless it was chosen or has handed over")
  func distantLeader() {
    func diagnosis(reporter: Int, isHeld: Bool = false) -> Diagnosis {
      let nearer = Blocktree_V1_ClusterNearerMember.with {
        ($0.member, $0.roundTripUs, $0.leaderRoundTripUs, $0.isLeaderHeld) = (3, 4_000, 82_000, isHeld)
      }
      return Self.diagnosis(Self.members { if $0 == reporter { $1.nearerMember = nearer } })
    }
    let times = "82 ms, and that of /node3 4 ms"
    let far = "the leader /node1 is far from the other members: its round trip to a majority takes \(times)"
    self.expect(diagnosis(reporter: 1), [(.warning, far)])
    self.expect(diagnosis(reporter: 1, isHeld: true), [(.info, far)])
    self.expect(
      diagnosis(reporter: 2),
      [(.info, "/node2 has handed over leadership: its round trip to a majority took \(times)")])
  }

  @Test("A stale address replaces the report that the node does not answer")
  func explainedSilence() {
    let moved = Self.diagnosis([Self.silent(1, .timedOut)]) {
      $0.staleAddresses = [
        .init(process: "/node1", address: "10.0.0.1:7777", source: .profile, loopback: "127.0.0.1:7777")
      ]
    }
    self.expect(
      moved, [(.critical, "/node1 runs on this machine, which no longer has the address 10.0.0.1:7777 in your profile")]
    )
  }

  @Test(
    "A published address that the machine lacks is a problem, unless it may be a forwarded port",
    arguments: [("192.168.1.2:7777", false), ("[2001:db8::2]:7777", false), ("203.0.113.2:7777", true)])
  func staleAddress(address: String, isWell: Bool) {
    let diagnosis = Self.diagnosis(Self.members()) {
      $0.staleAddresses = [.init(process: "/node1", address: address, source: .process, loopback: "127.0.0.1:7777")]
    }
    #expect(diagnosis.isWell == isWell && diagnosis.findings.map { $0.problem.contains(address) } == [true])
  }

  @Test("Directories and owners that use more than their limit on space get a remark")
  func spaceLimits() {
    let diagnosis = Self.diagnosis(Self.members()) { facts in
      facts.spaceLimits = [
        SpaceLimit(.directory("/home"), byteCountMax: 1 << 20, usedByteCount: 2 << 20),
        SpaceLimit(.directory("/full"), byteCountMax: 1 << 20, usedByteCount: 1 << 20),
        SpaceLimit(.directory("/new"), byteCountMax: 1 << 20, usedByteCount: 2 << 20, isCounting: true),
        SpaceLimit(.owner("/ann"), byteCountMax: 1 << 20, usedByteCount: 3 << 20),
      ]
    }
    self.expect(
      diagnosis,
      [
        (.info, "the files of /ann use 3.0MB, more than the limit of 1.0MB"),
        (.info, "/home uses 2.0MB, more than the limit of 1.0MB"),
      ])
  }

  @Test("Early deletions from the trash get a remark")
  func earlyDeletions() {
    let time = Timestamp(nanoseconds: 0)
    let diagnosis = Self.diagnosis(Self.members()) { facts in
      facts.earlyDeletions = [EarlyDeletions(directory: "/", itemCount: 3, lastTime: time)]
    }
    let problem = "the cluster of / deleted 3 items from the trash early to make room, most recently at "
    self.expect(diagnosis, [(.info, problem + Format.time(time))])
  }

  @Test("A healthy domain gets one line with its size")
  func well() {
    let site = (1...3).map { Self.process(Self.status($0, in: "/site")) }
    #expect(Self.diagnosis(Self.members() + site).lines == ["All is well: 6 nodes in 2 clusters"])
    let task = BackgroundTask(
      id: "1", kind: .rekey, path: "/a", file: FileID(generation: 1, inode: 2), started: Self.now, state: .running)
    #expect(
      Self.diagnosis(Self.members()) { $0.tasks = [task] }.lines == [
        "All is well: 3 nodes in 1 cluster, 1 task under way"
      ])
  }

  @Test("For an unreachable process, the diagnosis says how to start it and what its absence means")
  func oneGone() {
    var leader = Self.status(1)
    leader.members[2].progress.silenceMs = 8_000
    let diagnosis = Self.diagnosis([
      Self.process(leader), Self.process(Self.status(2)), Self.silent(3, .refused),
    ])
    #expect(
      diagnosis.lines == [
        "1. /node3 does not answer: nothing listens at 10.0.0.3:7777; / stops if it loses another node",
        "   start it on its machine: btnode run --dir DIR", "   see docs/clusters.md#node-failure",
        "- /node3 needs a replacement if it is lost for good",
        "  add a node with 'btrpc node invite /NAME', and remove the lost one: btrpc node remove /node3",
      ])
    #expect(!diagnosis.isWell && diagnosis.findings.first?.severity == .warning)
    // The other members hear it: it is unreachable only from here.
    leader.members[2].progress.silenceMs = 20
    self.expect(
      Self.diagnosis([Self.process(leader), Self.process(Self.status(2)), Self.silent(3, .timedOut)]),
      [(.warning, "/node3 does not answer: no response from 10.0.0.3:7777")])
  }

  @Test("A cluster without a majority comes first, followed by the processes to start")
  func stopped() {
    var left = Self.status(2)
    (left.role, left.leader) = (.candidate, .init())
    let diagnosis = Self.diagnosis([Self.silent(1, .refused), Self.process(left), Self.silent(3, .refused)])
    #expect(
      diagnosis.lines == [
        "1. / can be neither read nor changed: 1 of its 3 nodes answer, and it needs 2",
        "   start the others; only if they are lost for good, see which node can continue alone: "
          + "btrpc --address 10.0.0.2:7777 cluster recover", "   see docs/recovery.md#most-nodes-are-lost",
        "2. /node1 and /node3 do not answer: nothing listens at 10.0.0.1:7777 and 10.0.0.3:7777",
        "   start each on its machine: btnode run --dir DIR", "   see docs/clusters.md#node-failure",
      ])
    // All members are running but cannot elect a leader.
    let candidates = Self.members { _, status in (status.role, status.leader) = (.candidate, .init()) }
    self.expect(
      Self.diagnosis(candidates), [(.critical, "the cluster of / has no leader, though 3 of its 3 nodes answer")])
    // Only the other members can reach the leader.
    self.expect(
      Self.diagnosis([Self.silent(1, .timedOut), Self.process(Self.status(2)), Self.process(Self.status(3))]),
      [(.warning, "/node1 does not answer: no response from 10.0.0.1:7777")])
  }

  @Test("A rolled-back member is named, and without a quorum also the node to start")
  func rolledBack() {
    self.expect(
      Self.diagnosis(
        Self.members { number, status in
          status.isRolledBack = number == 2
          if number == 1 { status.members[1].progress.silenceMs = 60_000 }
        }), [(.warning, "/node2 does not vote, because its disk was rolled back")])
    func leaderless(rolledBack: [Int]) -> [DomainFacts.Process] {
      Self.members { number, status in
        (status.role, status.leader, status.isRolledBack) = (.follower, .init(), rolledBack.contains(number))
      }
    }
    let waiting = Self.diagnosis([Self.silent(1, .refused)] + leaderless(rolledBack: [2]).dropFirst()).findings.first
    #expect(waiting?.problem.hasSuffix("/node2 does not vote, because its disk was rolled back") == true)
    #expect(waiting?.remedy.hasPrefix("start /node1; only if it is lost") == true)
    #expect(waiting?.command == "btrpc --address 10.0.0.3:7777 cluster recover")
    let stuck = Self.diagnosis(leaderless(rolledBack: [1, 3])).findings
    #expect(stuck.map(\.command) == ["btrpc --address 10.0.0.2:7777 cluster recover"])
  }

  @Test("A member that does not know a newer one is named, and keeps its store while no member leads")
  func outdatedMembership() {
    var (old, new): (Status, Status) = (Self.status(2, of: 2), Self.status(3))
    (old.leader.member, new.leader.member) = (0, 0)
    (new.membershipIndex, new.lastLogIndex) = (9, 9)
    let stopped: Finding? = Self.diagnosis([Self.process(old), Self.process(new)]).findings.first
    #expect(stopped?.problem == "/node2 refuses /node3, which joined while it was away")
    #expect(stopped?.remedy.contains("keep all stores") == true)
    new.role = .leader
    new.members.removeFirst(2)
    (new.incarnation, new.membershipIndex) = (2, 0)
    let recovered: Finding? = Self.diagnosis([Self.process(old), Self.process(new)]).findings.first
    #expect(recovered?.command == "btnode rejoin --dir DIR")
  }

  @Test("If no process is reachable, the diagnosis names the cause")
  func unreachable() {
    let faults: [(ConnectionFault, String, String?)] = [
      (.refused, "nothing listens at 10.0.0.1:7777", "btnode run --dir DIR"),
      (.timedOut, "no response from 10.0.0.1:7777", nil),
      (.noRoute, "this machine has no route to 10.0.0.1:7777", "ip route"),
      (.unknownHost, "the host name in 10.0.0.1:7777 is unknown", "BLOCKTREE_ADVERTISE=HOST:PORT btnode run --dir DIR"),
      (.expired, "the certificate has expired", "btnode renew --dir DIR --profile PROFILE"),
      (.notYetValid, "the certificate is not valid yet", "timedatectl set-ntp true"),
      (.callerRefused, "refuses your credential", "btrpc profile request 'my profile'"),
      (.otherProcess("/node9"), "/node9 is at 10.0.0.1:7777", "btrpc node remove /node1"),
      (.notInDomain, "is not a node of this domain", nil),
      (.noAddress, "no address is known", "btnode run --dir DIR"),
      (.other("it is odd"), "it is odd", "btnode restore --dir DIR --from BACKUPS --root-key -"),
    ]
    for (fault, problem, command) in faults {
      let diagnosis = Self.diagnosis([Self.silent(1, fault)]) { $0.profileDirectory = "my profile" }
      let isDown = [.refused, .timedOut, .noRoute].contains(fault)
      #expect(diagnosis.findings.map(\.severity) == [.critical] + (isDown ? [.info, .info] : []), "\(fault)")
      #expect(diagnosis.findings.first?.problem.contains(problem) == true, "\(diagnosis.lines)")
      #expect(diagnosis.findings.first?.command == command, "\(diagnosis.lines)")
      #expect(diagnosis.findings.contains { $0.command == "btrpc profile address HOST:PORT" } == isDown)
    }
    let named = Self.diagnosis([]) { $0.dnsProblem = "no node is known" }
    self.expect(named, [(.critical, "no node is found by DNS: no node is known")])
  }

  @Test("The diagnosis does not suggest removing a process whose relay may be down")
  func relayDown() {
    let diagnosis: Diagnosis = Self.diagnosis([Self.silent(1, .refused), Self.silent(3, .otherProcess("/node2"))])
    #expect(diagnosis.findings.map(\.command) == ["btnode run --dir DIR", nil])
  }

  @Test("The diagnosis gives a relay's answer, and does not assume that the node is down")
  func relayAnswer() {
    func finding(_ fault: ConnectionFault) -> Finding? {
      var process: DomainFacts.Process = Self.silent(2, fault, in: "/site")
      process.relayAnswer = "/site/node2 is not connected to /node1"
      return Self.diagnosis([process]).findings.first
    }
    #expect(
      finding(.refused)?.problem
        == "/site/node2 does not answer: nothing listens at 10.0.0.2:7777; /site/node2 is not connected to /node1")
    #expect(finding(.refused)?.alternatives == "if it runs behind NAT, check its connection to the relay")
    #expect(finding(.expired)?.problem.hasSuffix("the certificate has expired") == true)
  }

  @Test("A site that cannot reach its working parent is told the addresses for cluster.seeds")
  func strandedSite() {
    func remedy(_ site: DomainFacts.Process, parent: [DomainFacts.Process] = Self.members()) -> String {
      let finding = Self.diagnosis(parent + [site]).findings.first { $0.about == ["/site/node1"] }
      return [finding?.remedy, finding?.alternatives].compactMap { $0 }.joined(separator: "\n")
    }
    let advice = #"set cluster.seeds to ["10.0.0.1:7777", "10.0.0.2:7777", "10.0.0.3:7777"]"#
    var site = Self.process(Self.status(1, of: 1, in: "/site"))
    let errors = [
      BlocktreeError(code: .unavailable, reason: .parentUnreachable, message: "The parent cluster cannot be reached."),
      BlocktreeError(code: .deadlineExceeded, message: "No answer."),
    ]
    for error in errors {
      site.answer = site.answer.map { examination in
        var examination = examination
        examination.status = .failure(error)
        return examination
      }
      #expect(remedy(site).contains(advice))
      #expect(remedy(site, parent: [Self.silent(1, .refused)]) == "see the log of the node")
    }
    var hidden = Self.silent(1, .refused, in: "/site")
    #expect(remedy(hidden) == "start it on its machine")
    hidden.relayAnswer = "/site/node1 is not connected to /node1"
    #expect(remedy(hidden).hasPrefix("start it on its machine\n") && remedy(hidden).contains(advice))
  }

  @Test("The causes of failed connections are recognized")
  func faults() throws {
    let address = try NetworkAddress(parsing: "10.0.0.1:7777")
    func dial(_ error: any Error) -> ConnectionError { .unreachable(address, DialFailure(error)) }
    func fault(_ number: Int32) -> ConnectionFault { ConnectionFault(dial(IOError(errnoCode: number, reason: ""))) }
    #expect(fault(ECONNREFUSED) == .refused)
    #expect(ConnectionFault(dial(ChannelError.connectTimeout(.seconds(2)))) == .timedOut)
    // The error for a machine in the same network that is off.
    #expect(fault(EHOSTUNREACH) == .timedOut)
    #expect(fault(ENETUNREACH) == .noRoute)
    #expect(fault(EMFILE) == .other(String(cString: strerror(EMFILE))))
    let repeated = ConnectionError.backingOff(retryAfter: .zero, dial(IOError(errnoCode: ECONNREFUSED, reason: "")))
    #expect(ConnectionFault(repeated) == .refused)
    #expect(ConnectionFault(.handshakeTimedOut) == .timedOut)
    #expect(ConnectionFault(.untrustedPeer(.expired)) == .expired)
    #expect(ConnectionFault(.untrustedPeer(.notYetValid)) == .notYetValid)
    #expect(ConnectionFault(.untrustedPeer(.foreignDomain)) == .notInDomain)
    #expect(
      ConnectionFault(.unexpectedPeer(expected: nil, found: try TreePath(parsing: "/a"))) == .otherProcess("/a"))
    #expect(ConnectionFault(.handshakeFailed("SSLV3_ALERT_CERTIFICATE_UNKNOWN")) == .callerRefused)
  }

  @Test("Removed credentials, hanging processes and processes that wait for membership are recognized")
  func withoutStatus() {
    func process(_ code: BlocktreeError.Code) -> DomainFacts.Process {
      var process = Self.process(Self.status(1))
      if case .success(var examination) = process.answer {
        examination.status = .failure(BlocktreeError(code: code, message: "No."))
        process.answer = .success(examination)
      }
      return process
    }
    self.expect(
      Self.diagnosis([process(.permissionDenied)]),
      [(.critical, "/node1 refuses your credential: it was removed or replaced, for example by a restore")])
    self.expect(Self.diagnosis([process(.permissionDenied)]) { $0.isAnonymous = true }, [])
    self.expect(
      Self.diagnosis([process(.deadlineExceeded)]),
      [(.critical, "/node1 does not answer: it accepts connections, but does not answer calls")])
    self.expect(
      Self.diagnosis([process(.unimplemented)]), [(.info, "/node1 is waiting to become a member of its cluster")])
  }

  @Test("An incomplete examination is never well")
  func gaps() {
    let diagnosis = Self.diagnosis((1...3).map { Self.process(Self.status($0)) }) {
      $0.gaps = ["tasks were not checked"]
    }
    self.expect(diagnosis, [(.warning, "the examination is incomplete: tasks were not checked")])
  }

  @Test("A caller who may not see all directories is not told that all is well, and gets no failure")
  func restricted() {
    let diagnosis = Self.diagnosis((1...3).map { Self.process(Self.status($0)) }) { $0.isRestricted = true }
    #expect(diagnosis.isWell)
    #expect(diagnosis.lines.first == "No problems in the part that you may see: 3 nodes in 1 cluster")
  }

  @Test("A wrong clock is found if more than half of the clocks agree")
  func clocks() {
    func diagnosis(_ leads: Duration...) -> Diagnosis {
      Self.diagnosis(zip(1..., leads).map { Self.process(Self.status(UInt64($0)), clock: $1) })
    }
    self.expect(diagnosis(.milliseconds(900), .milliseconds(-900), .zero), [])
    self.expect(
      diagnosis(.zero, .seconds(90), .zero), [(.warning, "the clock of /node2 is 1m 30s ahead of the others")])
    self.expect(
      diagnosis(.seconds(90), .seconds(90), .seconds(90)),
      [(.warning, "the clock of this machine is 1m 30s behind the others")])
    self.expect(
      diagnosis(.seconds(-60), .seconds(-60), .zero),
      [(.warning, "the clocks of /node1 and this machine are 1m 00s apart")])
  }

  @Test("Certificates that expire soon are mentioned")
  func certificates() {
    var processes = Self.members()
    processes[1] = Self.process(Self.status(2), certificateDays: 30)
    let diagnosis = Self.diagnosis(processes) {
      $0.expiryReminder = .init(
        problem: "the credential of /ann ends on 2027-02-01", remedy: "renew it", command: "renew")
    }
    self.expect(
      diagnosis,
      [
        (.warning, "the credential of /ann ends on 2027-02-01"),
        (.warning, "the certificate of /node2 ends on 2027-02-14"),
      ])
  }

  @Test("Disks that are full, nearly full or failed are listed")
  func disks() {
    let processes = Self.members { number, status in
      switch number {
      case 1: status.disk.freeBytes = 500 << 20
      case 2: (status.disk.freeBytes, status.isWritable) = (1 << 20, false)
      default: (status.storeFailure, status.isWritable) = ("a write or sync failed", false)
      }
    }
    self.expect(
      Self.diagnosis(processes),
      [
        (.critical, "the store of /node3 has failed: a write or sync failed"),
        (.critical, "the disk of /node2 is full: nothing can be changed"),
        (.warning, "the disk of /node1 is nearly full: 500MB are free"),
      ])
  }

  @Test("A hanging disk is distinguished from a full one, and removals that do not help yet are explained")
  func fullDisks() {
    let hanging = Self.diagnosis(Self.members { $1.isWritable = $0 != 2 })
    self.expect(
      hanging,
      [(.critical, "the disk of /node2 accepts no writes, though 100GB are free: it hangs, or a quota is used up")])
    func full(lag: UInt64, isWritable: Bool = false, used: UInt64 = 10 << 30) -> Diagnosis {
      Self.diagnosis(
        Self.members { number, status in
          if number == 1 { status.members[1].progress.lag = lag }
          if number == 2 {
            (status.isWritable, status.disk.freeBytes, status.disk.usedBytes) = (isWritable, 0, used)
          }
        })
    }
    self.expect(full(lag: 0), [(.critical, "the disk of /node2 is full: nothing can be changed")])
    #expect(full(lag: 0).findings.map(\.command) == [nil])
    #expect(full(lag: 0).findings.map(\.manual) == ["docs/disks.md#a-full-disk"])
    let writable = full(lag: 0, isWritable: true)
    self.expect(writable, [(.critical, "the disk of /node2 is full: nothing can be added")])
    #expect(writable.findings.map(\.command) == ["btrpc rm --permanent PATH"])
    // New files that reuse the space of removed ones need no more disk space.
    self.expect(
      full(lag: 0, isWritable: true, used: 1 << 30), [(.warning, "the disk of /node2 is nearly full: 0B are free")])
    let behind = full(lag: 90)
    self.expect(behind, [(.critical, "the disk of /node2 is full, so it cannot store recent changes")])
    #expect(behind.findings.map(\.command) == [nil])
  }

  @Test("For a member that has been away for days, the diagnosis says for how long")
  func longGone() {
    var leader = Self.status(1)
    leader.members[2].progress.silenceMs = 3 * 86_400_000 + 5
    self.expect(
      Self.diagnosis([Self.process(leader), Self.process(Self.status(2)), Self.silent(3, .refused)]),
      [
        (
          .warning,
          "/node3 does not answer: nothing listens at 10.0.0.3:7777, and has not for 3 days; "
            + "/ stops if it loses another node"
        ),
        (.info, "/node3 needs a replacement if it is lost for good"),
      ])
  }

  @Test("If all nodes of one cluster are down, a remark says how to restore it, beginning with the root")
  func lostCluster() {
    let site = Self.diagnosis(Self.members() + [Self.silent(1, .refused, in: "/site")]).findings.last
    #expect(site?.problem == "no node of /site answers")
    #expect(site?.remedy.contains("'btrpc node invite /site/node1 --replace'") == true)
    let survivor = Self.process(Self.status(1, of: 1, in: "/other"))
    let root = Self.diagnosis([Self.silent(1, .refused), survivor, Self.silent(1, .refused, in: "/site")])
    #expect(root.findings.filter { $0.command?.hasPrefix("btnode restore") == true }.map(\.about) == [["/"]])
  }

  @Test("Lost data is distinguished from damage that will be retried or was repaired")
  func damages() {
    func damage(_ cause: Blocktree_V1_ClusterDamageCause) -> Blocktree_V1_ClusterDamage {
      .with {
        $0.file = "1:24"
        $0.part = "sector"
        $0.index = 5
        $0.cause = cause
      }
    }
    let processes = Self.members { number, status in
      switch number {
      case 1: (status.scrub.last.found, status.scrub.last.healed) = (2, 2)
      case 2: status.scrub.damages = [damage(.unreachable)]
      default:
        status.scrub.damages = [damage(.waits), damage(.lost)]
        status.scrub.omittedDamages = .max
        status.storesSetAside = ["generation-1.damaged-1"]
      }
    }
    self.expect(
      Self.diagnosis(processes),
      [
        (
          .critical,
          "data of /node3 is damaged: sector 5 of 1:24: no node has it, and \((UInt64(1) << 32) + 1) more"
        ),
        (
          .warning,
          "data of /node2 is damaged: sector 5 of 1:24: not all of the other nodes could be asked"
        ),
        (.info, "the last check of /node1 found 2 damaged places, and repaired them"),
        (.info, "/node3 has set stores aside: generation-1.damaged-1"),
      ])
  }

  @Test("A diverged store is a problem, and is never offered for deletion")
  func divergedStore() {
    let processes = Self.members { number, status in
      if number == 1 { status.storesSetAside = ["generation-1.diverged-1", "generation-1.replaced-1"] }
    }
    let diagnosis = Self.diagnosis(processes)
    #expect(diagnosis.findings.map(\.severity) == [.critical, .info])
    #expect(diagnosis.findings.first?.command?.contains("--from COPY/generation-1.diverged-1") == true)
    #expect(diagnosis.findings.last?.command?.contains("--from COPY/generation-1.replaced-1") == true)
  }

  @Test("Only a damaged store is offered for deletion", arguments: ["damaged", "replaced", "superseded"])
  func setAsideStore(_ kind: String) {
    let processes = Self.members { number, status in
      if number == 1 { status.storesSetAside = ["generation-1.\(kind)-1"] }
    }
    let command: String? = Self.diagnosis(processes).findings.last?.command
    #expect(command?.hasPrefix("rm ") == (kind == "damaged"))
  }

  @Test("A rolled-back store is explained")
  func rolledBackStore() {
    let processes = Self.members { number, status in
      if number == 1 { status.storesSetAside = ["generation-1.rolled-back-1"] }
    }
    let findings = Self.diagnosis(processes).findings
    #expect(findings.map(\.command) == [nil] && findings.first?.problem.contains("/node1 was rolled back") == true)
  }

  @Test("A node that a restore has left out gets both ways on")
  func leftOut() {
    let refusal = BlocktreeError(
      code: .unavailable, reason: .notServing, message: "",
      metadata: ["cause": "RESTORED", "restored": "/node1", "generation": "1"])
    let examination = ProcessExamination(
      process: "/node2", way: .dialled, certificateEnd: Self.now,
      certificateNotice: Timestamp(seconds: Self.now.seconds + Self.day, fraction: 0), clock: nil,
      status: .failure(refusal))
    let node = DomainFacts.Process(path: "/node2", addresses: ["10.0.0.2:7777"], answer: .success(examination))
    let findings = Self.diagnosis([node]).findings
    #expect(findings.map(\.command) == ["btnode rejoin --dir DIR"])
    #expect(findings.first?.remedy.contains("DIR/warrant-1") == true)
    #expect(findings.first?.remedy.contains("remove the stopped nodes with 'btrpc node remove'") == true)
  }

  @Test("If only storage-only nodes answer, the diagnosis names the steps to the files", arguments: [false, true])
  func keylessSurvivor(_ isRecovered: Bool) {
    var status = isRecovered ? Self.status(1, of: 1) : Self.status(3)
    if !isRecovered { status.clearLeader() }
    status.members[status.members.count - 1].isStorageOnly = true
    var survivor = Self.process(status)
    survivor.services = ["sector"]
    let remedy: String = Self.diagnosis([survivor]).findings.first?.remedy ?? ""
    #expect(remedy.contains("cluster backup saved.backup") && remedy.contains("btnode restore"))
    #expect(remedy.contains("cluster recover") != isRecovered)
  }

  @Test("Damage that a process does not list is not taken for repaired")
  func unlistedDamage() {
    let processes = Self.members { number, status in
      if number == 1 { status.scrub.last.found = 2 }
      if number == 2 { status.scrub.omittedDamages = 1 }
    }
    self.expect(
      Self.diagnosis(processes),
      [(.warning, "data of /node1 may still be damaged"), (.warning, "data of /node2 may still be damaged")])
  }

  @Test("An only member with a damaged index is told to salvage its store, and to keep its former stores")
  func onlyCopy() {
    var status = Self.status(1, of: 1)
    status.scrub.damages = [.with { $0.cause = .needsNewStore }]
    status.storesSetAside = ["generation-1.superseded-1"]
    let findings = Self.diagnosis([Self.process(status)]).findings
    #expect(findings.first?.command == "btnode restore --dir DIR --from DIR/generation-1 --accept-loss")
    #expect(!findings.contains { $0.command == "rm -r DIR/generation-1.superseded-1" })
  }

  @Test("Members that lag, or that their leader does not hear, are listed")
  func lags() {
    var leader = Self.status(1)
    leader.members[1].progress.lag = 12_345
    leader.members[2].progress.silenceMs = 12_000
    self.expect(
      Self.diagnosis([Self.process(leader), Self.process(Self.status(2)), Self.process(Self.status(3))]),
      [
        (.warning, "/node2 is 12,345 entries behind /node1"),
        (.warning, "/node1 has not heard from /node3 for 12s, though it answers here"),
      ])
  }

  @Test("A member without room to catch up is told to discard its store only if a new one fits", arguments: [8, 12])
  func catchUp(_ gibibytes: UInt64) {
    let diagnosis = Self.diagnosis(
      Self.members { number, status in
        if number == 3 { status.disk.freeBytes = 0 }
        guard number == 1 else { return }
        status.members[1].progress.lag = 12_345
        status.members[1].progress.catchUp = .with {
          ($0.byDifferences, $0.totalBytes, $0.presentBytes, $0.sentBytes) = (true, 4_096, 3_072, 2_048)
        }
        status.members[2].progress.catchUp = .with {
          ($0.lacksSpace, $0.totalBytes, $0.missingBytes) = (true, gibibytes << 30, 3 << 30)
        }
      })
    self.expect(
      diagnosis,
      [
        (.critical, "/node3 has too little room to catch up: its disk needs about 3.0GB more"),
        (.warning, "/node2 is catching up by differences: 75 % of 4.0KB, 2.0KB sent"),
      ])
    #expect(diagnosis.findings.first?.command == (gibibytes == 8 ? "btnode discard-store --dir DIR" : nil))
  }

  @Test("A small cluster is healthy, with a remark that it survives few failures")
  func small() {
    let one = Self.diagnosis([Self.process(Self.status(1, of: 1, in: "/my site"))])
    #expect(
      one.lines == [
        "All is well: 1 node in 1 cluster",
        "- /my site is stored by only one node, and would be lost with its disk",
        "  add two nodes, or keep backups: btrpc backup schedule --path '/my site' FOLDER",
      ])
    self.expect(
      Self.diagnosis([Self.process(Self.status(1, of: 2)), Self.process(Self.status(2, of: 2))]),
      [(.info, "/ is stored by only two nodes, and stops when either of them stops")])
  }

  @Test("Nodes of other releases are listed")
  func releases() {
    let mixed = Self.members { number, status in status.release = number == 1 ? "2.1.0" : "2.0.0" }
    self.expect(
      Self.diagnosis(mixed),
      [(.warning, "nodes are of different releases: /node1 of 2.1.0; /node2 and /node3 of 2.0.0")])
    self.expect(
      Self.diagnosis(Self.members { $1.release = "2.0.0" }),
      [(.info, "btrpc has release 1.0.0, but the nodes have 2.0.0")])
  }

  @Test("A handover that waits is listed as waiting, and names the space that it needs")
  func handover() {
    var task = BackgroundTask(
      id: "1", kind: .handover, path: "/a", file: FileID(generation: 1, inode: 2), started: Self.now, state: .finished,
      problem: "/bob pays")
    (task.bytesDone, task.bytesTotal) = (1 << 20, 3 << 20)
    let lines: [String] = Self.diagnosis(Self.members()) { $0.tasks = [task] }.lines
    #expect(lines.contains { $0.contains("/bob pays") } && lines.contains { $0.contains("has 2.0MB free") })
    #expect(TaskText.table([task])[1].contains("waiting") && TaskText.line(task).contains("handover waiting"))
    task.problem = nil
    #expect(TaskText.table([task])[1].contains("finished"))
  }

  @Test("Background tasks that are stuck or incomplete are listed")
  func tasks() {
    func task(_ state: BackgroundTask.State, _ problem: String?, kind: BackgroundTask.Kind = .rekey, age: Int64 = 0)
      -> BackgroundTask
    {
      BackgroundTask(
        id: "\(state)", kind: kind, path: "/a b", file: FileID(generation: 1, inode: 2),
        started: Timestamp(seconds: Self.now.seconds - age, fraction: 0), state: state, problem: problem)
    }
    let diagnosis = Self.diagnosis(Self.members()) {
      $0.tasks = [
        task(.waiting, "nobody answers"), task(.finished, "one file was left", kind: .drain), task(.finished, nil),
        task(.running, nil, age: 3_600), task(.running, nil, age: 60), task(.cancelled, "it was given up"),
      ]
    }
    self.expect(
      diagnosis,
      [
        (.warning, "the rekey of /a b waits: nobody answers"),
        (.warning, "taking /a b back from its cluster is incomplete: one file was left"),
        (.warning, "the rekey of /a b has done nothing for 1h 00m"),
      ])
    #expect(
      diagnosis.findings.map(\.command) == [
        "btrpc tasks '/a b'", "btrpc node drain '/a b'", "btrpc tasks '/a b'",
      ])
  }

  @Test("Processes that are reachable only through a relay are mentioned, with names escaped for terminals")
  func relayed() {
    var processes = Self.members()
    processes[2] = Self.process(Self.status(3), way: .relayed(by: "/no\u{1B}[2Jde1"))
    let diagnosis = Self.diagnosis(processes)
    #expect(
      diagnosis.lines == [
        "All is well: 3 nodes in 1 cluster",
        "- /node3 can only be reached through /no\\u{1b}[2Jde1, which is slower",
        "  to connect directly, allow connections to 10.0.0.3:7777 in its firewall",
      ])
  }

  @Test("The JSON output contains everything that the lines say")
  func json() throws {
    let diagnosis = Self.diagnosis([Self.silent(1, .refused)])
    let report = DoctorReport(diagnosis, domain: "abc", omissions: ["this"])
    let json = try #require(
      try JSONSerialization.jsonObject(with: Data(JSONOutput.text(report).utf8)) as? [String: Any])
    #expect(json["domain"] as? String == "abc" && json["isWell"] as? Bool == false)
    #expect(json["processCount"] as? Int == 0 && json["omissions"] as? [String] == ["this"])
    let finding = try #require((json["findings"] as? [[String: Any]])?.first)
    #expect(finding["severity"] as? String == "critical" && finding["about"] as? [String] == ["/node1"])
    #expect(finding["command"] as? String == "btnode run --dir DIR")
    #expect(finding["remedy"] as? String == "start it on its machine")
    #expect(finding["manual"] as? String == "docs/clusters.md#node-failure")
  }

  // MARK: Backups

  /// The diagnosis for a plan whose last backup and last test restore are this many hours old.
  private static func diagnosis(
    backup: Int64?, trial: Int64?, planned: Int64 = 10_000, _ change: (inout BackupPlan) -> Void = { _ in }
  ) -> Diagnosis {
    func time(_ hours: Int64) -> Int64 { Self.now.seconds - hours * 3_600 }
    var plan = BackupPlan(target: "/mnt/my disk", since: time(planned))
    (plan.memory.lastBackup, plan.memory.lastTrial) = (backup.map(time), trial.map(time))
    change(&plan)
    let planned = plan
    return Self.diagnosis(Self.members()) { $0.backups = [planned] }
  }

  @Test("Recent backups are not mentioned, but a missing schedule is")
  func backups() {
    self.expect(Self.diagnosis(backup: 40, trial: 30 * 24), [])
    self.expect(
      Self.diagnosis(Self.members()) { $0.backups = [] }, [(.info, "no backups are scheduled with this profile")])
    // A caller that sees no tasks is not an owner, and may not make backups.
    self.expect(Self.diagnosis(Self.members()) { ($0.backups, $0.tasks) = ([], nil) }, [])
    // A single process with backups survives the loss of its disk.
    var plan = BackupPlan(target: "/mnt/disk", since: Self.now.seconds)
    (plan.memory.lastBackup, plan.memory.lastTrial) = (Self.now.seconds, Self.now.seconds)
    plan.memory.generation = 2
    let backup = plan
    var site = Self.status(1, of: 1, in: "/site")
    site.generation = 2
    // Without a path, the plan is for the cluster of the profile's first process.
    for path in [nil, "/site", "/site/photos"] {
      self.expect(
        Self.diagnosis([Self.process(Self.status(1, of: 1)), Self.process(site)]) {
          $0.backups = [backup]
          $0.backups?[0].path = path
          $0.backups?[0].except = ["/"]
        }, [(.info, "/ is stored by only one node, and would be lost with its disk")])
    }
  }

  @Test("A cluster that no schedule covers or excludes is a problem")
  func unscheduledCluster() throws {
    let processes = ["", "/a", "/a/b"].enumerated().map { index, directory -> DomainFacts.Process in
      var status = Self.status(1, of: 1, in: directory)
      status.generation = UInt64(index + 1)
      return Self.process(status)
    }
    func missing(isRestricted: Bool = false, _ change: (inout BackupPlan) -> Void) -> [String] {
      var plan = BackupPlan(target: "/mnt/disk", since: Self.now.seconds)
      change(&plan)
      let plans = [plan]
      let diagnosis = Self.diagnosis(processes) { facts in
        facts.backups = plans
        facts.isRestricted = isRestricted
      }
      let found = diagnosis.findings.filter { $0.problem.contains("do not include") }
      #expect(found.allSatisfy { $0.severity == .warning })
      return found.flatMap(\.about)
    }
    #expect(missing { _ in } == [])
    #expect(missing { $0.except = ["/a"] } == [])
    #expect(missing { $0.path = "/" } == ["/a", "/a/b"])
    #expect(missing { $0.path = "/a/photos" } == ["/", "/a/b"])
    #expect(missing(isRestricted: true) { $0.path = "/a" } == ["/a/b"])
    #expect(missing { $0.memory.generation = 2 } == ["/"])
    let excepted = missing { plan in
      plan.path = "/"
      plan.except = ["/a"]
    }
    #expect(excepted == ["/a/b"])
    var site = BackupPlan.Site(try TreePath(parsing: "/a"), since: 0)
    site.storesTarget = true
    let storing = missing { $0.sites = [site] }
    #expect(storing == ["/a"])
  }

  @Test("A site whose backup is late is named, unless the schedule excludes it")
  func lateSite() throws {
    let site = BackupPlan.Site(try TreePath(parsing: "/a"), since: 0)
    let late = Self.diagnosis(backup: 1, trial: 1) { $0.sites = [site] }
    self.expect(late, [(.warning, "no backup was made at /mnt/my disk for /a yet")])
    let excluded = Self.diagnosis(backup: 1, trial: 1) { plan in
      plan.sites = [site]
      plan.except = ["/a"]
    }
    self.expect(excluded, [])
  }

  @Test("Backups that are late, damaged or never test-restored are listed")
  func backupFaults() throws {
    let late = Self.diagnosis(backup: 50, trial: 24)
    #expect(late.findings.map(\.severity) == [.warning] && late.findings[0].command == "btrpc backup run")
    #expect(late.findings[0].problem.hasPrefix("the last backup at /mnt/my disk is of 20"))
    let away = Self.diagnosis(backup: 50, trial: 24) { $0.memory.problem = "the disk is away" }
    #expect(away.findings[0].problem.hasSuffix(": the disk is away"))
    // The target may return before the backup is late.
    self.expect(
      Self.diagnosis(backup: 20, trial: 24) { $0.memory.problem = "the disk is away" },
      [(.info, "the last attempt to make a backup at /mnt/my disk failed: the disk is away")])
    self.expect(Self.diagnosis(backup: nil, trial: nil, planned: 1), [])
    self.expect(
      Self.diagnosis(backup: nil, trial: nil), [(.warning, "no backup was made at /mnt/my disk yet")])
    self.expect(
      Self.diagnosis(backup: 1, trial: nil),
      [(.warning, "no backup at /mnt/my disk was restored as a trial yet")])
    self.expect(
      Self.diagnosis(backup: 1, trial: nil) { $0.memory.trialObstacle = "no space" },
      [(.warning, "the test restore of the backups at /mnt/my disk could not run: no space")])
    let damaged = Self.diagnosis(backup: 1, trial: 1) { $0.memory.trialProblem = "it is damaged" }
    self.expect(damaged, [(.critical, "the last trial of the backups at /mnt/my disk failed: it is damaged")])
    #expect(
      damaged.findings[0].command == "btrpc backup create '/mnt/my disk'; btrpc backup verify '/mnt/my disk'")
  }

  @Test("Links lead to existing pages and headings of the manual")
  func manual() throws {
    let root = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../..")
    var sick = Self.members { number, status in
      status.storeFailure = number == 1 ? "a sync failed" : ""
      status.disk.freeBytes = 1
      status.release = "\(number)"
      status.scrub.last.found = 1
    }
    sick[2] = Self.process(Self.status(3), way: .relayed(by: nil), clock: .seconds(60), certificateDays: 3)
    let all = [
      Self.diagnosis(sick), Self.diagnosis([Self.silent(1, .refused)]), Self.diagnosis(backup: nil, trial: nil),
      Self.diagnosis([Self.process(Self.status(1, of: 1))]),
    ].flatMap(\.findings)
    #expect(Set(all.map(\.manual)).count > 6)
    for page in Set(all.compactMap(\.manual)) {
      let parts = page.split(separator: "#").map(String.init)
      let text = try String(contentsOf: root.appending(path: parts[0]), encoding: .utf8)
      let headings = text.split(separator: "\n").filter { $0.hasPrefix("#") }.map { heading in
        heading.drop { $0 == "#" || $0 == " " }.lowercased().replacing(" ", with: "-").filter { $0 != "," }
      }
      #expect(parts.count == 1 || headings.contains(parts[1]) || text.contains("<a id=\"\(parts[1])\">"), "\(page)")
    }
  }
}
