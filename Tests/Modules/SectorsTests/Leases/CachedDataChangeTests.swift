// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Sectors

@Suite("The effects of commits on cached data")
struct CachedDataChangeTests {
  private let holder = LeaseHolderID(number: 1)
  private let signer: TestPrincipal

  init() throws { self.signer = try TestDomain().principal(.user, "/ann") }

  /// The effects of a holder's change of inode 20, which has names in directory 10 and in another cluster.
  ///
  /// - Parameter parts: nil to remove the inode.
  private func changes(
    of type: FileType, _ parts: TestInode.Parts?, _ edit: (inout TestInode) -> Void = { _ in }
  ) throws -> [CachedDataChange] {
    var inode = TestInode(.local(20), type: type, in: .local(10))
    inode.links.parents.append(FileID(generation: 2, inode: 11))
    let old = try inode.next(by: self.signer)
    edit(&inode)
    return CachedDataChange.all(from: old, to: try parts.map { try inode.next($0, by: self.signer) }, by: self.holder)
  }

  @Test("A change of a file concerns its former directories, and only a change of names has an origin")
  func files() throws {
    let description = CachedDataChange(.description, of: 20, in: [10])
    let names = CachedDataChange(.names, of: 20, in: [10], by: self.holder)
    #expect(try self.changes(of: .file, [.content, .attributes]) == [description])
    let move = CachedDataChange(.names, of: 20, in: [10], by: self.holder, to: [12])
    #expect(try self.changes(of: .file, .links) { $0.links.parents = [.local(12)] } == [description, move])
    #expect(try self.changes(of: .file, nil) == [description, names])
    #expect(try self.changes(of: .credential, .content) == [description, CachedDataChange(.access, of: 20)])
  }

  @Test("A new inode and its first writes need no recall", arguments: [FileType.file, .directory])
  func newInode(type: FileType) throws {
    var inode = TestInode(.local(20), type: type, in: .local(10))
    let created = try inode.next(by: self.signer)
    let creation = CachedDataChange.all(from: nil, to: created, by: nil)
    #expect(creation == [CachedDataChange(.description, of: 20, to: type == .directory ? [10, 20] : [10])])

    let write = CachedDataChange.all(from: created, to: try inode.next(.content, by: self.signer), by: nil)
    var leader = try TestLeaseLeader(leasing: [10], to: self.holder)
    for change in creation + write + write { #expect(leader.change(change) == []) }
    leader.pass(LeaseLimits.quietTime + .milliseconds(1))
    #expect(write.flatMap { leader.change($0) } == [1])
  }

  @Test("A change of a directory concerns the leases below it only if its access or its name changes")
  func directories() throws {
    let description = CachedDataChange(.description, of: 20, in: [10, 20])
    let names = CachedDataChange(.names, of: 20, in: [10], by: self.holder)
    let absence = CachedDataChange(.absentNames, of: 20, in: [20], by: self.holder)
    let (access, path) = (CachedDataChange(.access, of: 20), CachedDataChange(.path, of: 20, movedBy: self.holder))
    #expect(try self.changes(of: .directory, [.content, .attributes]) == [description, absence])
    #expect(try self.changes(of: .directory, .links) == [description, names, path])
    #expect(try self.changes(of: .directory, nil) == [description, names, absence, path])
    let edits: [(inout TestInode) -> Void] = [
      { $0.attributes.rules.mode = Mode(truncating: 0o700) }, { $0.attributes.isCutOff = true },
      { $0.attributes.servedByGeneration = 2 },
    ]
    for edit in edits { #expect(try self.changes(of: .directory, .attributes, edit) == [description, access]) }
  }
}
