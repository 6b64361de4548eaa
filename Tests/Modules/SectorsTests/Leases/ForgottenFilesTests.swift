// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("Changes by a holder that has forgotten descriptions")
struct ForgottenFilesTests {
  private let holder = LeaseHolderID(number: 1)

  private func commit(forgetting inode: InodeNumber, by holder: LeaseHolderID) -> Commit {
    var commit = Commit()
    commit.leaseHolder = holder
    let id = OperationID(session: Array(repeating: 1, count: 16), sequence: 1)
    commit.operations = [.init(id: id, result: [], forgottenFiles: ForgottenFiles([.local(inode)], by: holder))]
    return commit
  }

  @Test("Only the holder's write of a forgotten file needs no recall, even just after the creation")
  func recalls() throws {
    let signer = try TestDomain().principal(.user, "/ann")
    var inode = TestInode(.local(20), type: .file, in: .local(10))
    let (created, written) = (try inode.next(by: signer), try inode.next(.content, by: signer))
    let (creation, own) = (self.commit(forgetting: 10, by: holder), self.commit(forgetting: 20, by: holder))
    for other in [Commit(), creation, self.commit(forgetting: 20, by: LeaseHolderID(number: 2))] {
      var leader = try TestLeaseLeader(leasing: [10], to: holder)
      for change in creation.cachedDataChanges(from: nil, to: created)
        + own.cachedDataChanges(from: created, to: written)
      {
        #expect(leader.change(change) == [])
      }
      #expect(other.cachedDataChanges(from: created, to: written).flatMap { leader.change($0) } == [1])
    }
  }
}
