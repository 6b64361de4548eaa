// SPDX-License-Identifier: Apache-2.0

import Raft
import Synchronization
import TestDomains
import Testing

@testable import Sectors

@Suite("Admission of members")
struct AdmissionTests {
  private struct Rights: Sendable {
    var isAdmitted = true
    var revision: UInt64 = 1
    var askedCount = 0
  }

  @Test("A member's admission is checked again when credentials change, not for each message")
  func revisions() throws {
    let cluster = try MemberProcesses(2)
    let rights = Mutex(Rights())
    var configuration = MemberServiceHandler.Dependencies(
      generation: 1, store: MessageMaker.store, identity: { nil },
      admits: { _ in
        rights.withLock { rights in
          rights.askedCount += 1
          return rights.isAdmitted
        }
      }, knownMembers: .none, incarnations: cluster.incarnations(), run: ProcessRun(startedAt: 1))
    let caller = cluster.processes[0].credential
    func hear(_ handler: MemberServiceHandler, _ admission: inout UInt64?) throws(MemberError) {
      try handler.requireAdmission(caller, admission: &admission, run: 7, of: cluster.id(1))
    }

    var admission: UInt64?
    // Without a revision number, every message must be checked.
    let careful = MemberServiceHandler(configuration, receiver: Inbox().receiver)
    for _ in 0..<3 { try hear(careful, &admission) }
    #expect(rights.withLock { $0.askedCount } == 3)

    configuration.admissionRevision = { rights.withLock { $0.revision } }
    let handler = MemberServiceHandler(configuration, receiver: Inbox().receiver)
    for _ in 0..<3 { try hear(handler, &admission) }
    #expect(rights.withLock { $0.askedCount } == 4)
    rights.withLock { rights in
      rights.isAdmitted = false
      rights.revision += 1
    }
    for _ in 0..<2 { #expect(throws: MemberError.permissionDenied) { try hear(handler, &admission) } }
  }
}
