// SPDX-License-Identifier: Apache-2.0

package import Inodes
internal import SectorStore
package import Sectors
package import Trust

// Former names, until all callers use the features of the cluster directly.
extension SectorCluster {
  package func changeLock(_ request: LockRequest, on file: FileID) async throws(SectorError) -> SuccessfulLockChange {
    try await self.locks.changeLock(request, on: file)
  }
  package func conflictingLock(against request: LockRequest, on file: FileID) async throws(SectorError)
    -> ConflictingLock?
  {
    try await self.locks.conflictingLock(against: request, on: file)
  }
  package func renewLocksReturningLost(of holders: [LockHolder]) async throws(SectorError) -> [LockHolder] {
    try await self.locks.renewLocksReturningLost(of: holders)
  }
  package func keepOpen(_ opened: [OpenInode], closed: [LockHolder]) async throws(SectorError) {
    try await self.openFiles.keepOpen(opened, closed: closed)
  }
  package func filesNotOpen(among files: [FileID]) async throws(SectorError) -> [FileID] {
    try await self.openFiles.filesNotOpen(among: files)
  }
  func mayBeOpen(_ file: FileID) -> Bool {
    self.openFiles.mayBeOpen(file)
  }
  package func quotaSettings(for process: VerifiedCredential) async throws(SectorError) -> [QuotaSetting]? {
    try await self.quotas.quotaSettings(for: process)
  }
  func quotas() async throws(SectorError) -> [Quota] {
    try await self.quotas.all()
  }
  func possiblyStaleQuotas(covering file: FileID, owner: TreePath?) async throws(SectorError) -> [Quota] {
    try await self.quotas.possiblyStaleQuotas(covering: file, owner: owner)
  }
  func quotaGrowth(
    storing records: [InodeRecord], removing removals: Set<FileID>
  ) async throws(SectorError) -> [QuotaScope: Int64] {
    try await self.quotas.quotaGrowth(storing: records, removing: removals)
  }
  func quotaGrowth(
    of inode: DeletableInode, keepingNamesIn directories: [FileID]
  ) async throws(SectorError) -> [QuotaScope: Int64] {
    try await self.quotas.quotaGrowth(of: inode, keepingNamesIn: directories)
  }
  func setQuota(below directory: FileID, path: TreePath, limit: UInt64?) async throws {
    try await self.quotas.setQuota(below: directory, path: path, limit: limit)
  }
  func setQuota(ofOwner owner: TreePath, limit: UInt64?) async throws {
    try await self.quotas.setQuota(ofOwner: owner, limit: limit)
  }
  func countNextInodesForQuotas() async throws(SectorError) {
    try await self.quotas.countNextInodesForQuotas()
  }
  package func setTask(_ id: String, _ value: [UInt8]) async throws(SectorError) {
    try await self.tasks.setTask(id, value)
  }
  func tasks() throws(SectorError) -> [String: [UInt8]] {
    try self.tasks.all()
  }
  func admitLeaseHolder(_ holder: LeaseHolderID, of principal: TreePath) async throws(SectorError) {
    try await self.leaseStreams.admitLeaseHolder(holder, of: principal)
  }
  func openLeaseStream(
    for holder: LeaseHolderID, of principal: TreePath
  ) async throws(SectorError) -> LeaseStream {
    try await self.leaseStreams.openLeaseStream(for: holder, of: principal)
  }
  func renewLeases(over stream: LeaseStream, renewal: UInt64) async throws(SectorError) {
    try await self.leaseStreams.renewLeases(over: stream, renewal: renewal)
  }
  func announceRemoval(of former: FormerCredential) async throws(SectorError) {
    try await self.credentialRemovals.announceRemoval(of: former)
  }
  func announcedRemoval(at path: TreePath) throws(SectorError) -> FormerCredential? {
    try self.credentialRemovals.announcedRemoval(at: path)
  }
  func remember(_ former: FormerCredential) async throws(SectorError) {
    try await self.credentialRemovals.remember(former)
  }
  var assumesAllFilesOpen: Bool { self.openFiles.assumesAllFilesOpen }
}
