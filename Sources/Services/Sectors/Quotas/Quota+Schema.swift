// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import SectorStore
internal import Trust

extension Blocktree_V1_SpaceLimit {
  package init(_ quota: Quota) {
    self.init()
    let path = String(decoding: quota.path, as: UTF8.self)
    self.scope = quota.isForOwner ? .owner(path) : .directory(path)
    self.limitBytes = quota.limit
    self.usedBytes = quota.used
    self.counting = !quota.isCounted
    if case .directory(let inode) = quota.scope { self.directoryInode = inode }
  }
}

extension Quota {
  package init(_ message: Blocktree_V1_SpaceLimit) throws(SectorError) {
    let setting: QuotaSetting = try QuotaSetting(message)
    self.init(
      setting.scope, path: setting.path.bytes, limit: setting.limit, used: message.usedBytes,
      countedThrough: message.counting ? 0 : .max)
  }
}

extension QuotaSetting {
  package init(_ message: Blocktree_V1_SpaceLimit) throws(SectorError) {
    func path(_ text: String) throws(SectorError) -> TreePath {
      do { return try TreePath(parsing: text) } catch { throw .invalid(field: "limits") }
    }
    switch message.scope {
    case .directory(let text)?:
      let scope: QuotaScope = message.directoryInode == 0 ? .store : .directory(message.directoryInode)
      self.init(scope, path: try path(text), limit: message.limitBytes)
    case .owner(let text)?:
      let owner: TreePath = try path(text)
      self.init(.owner(owner.bytes), path: owner, limit: message.limitBytes)
    case nil: throw .invalid(field: "limits")
    }
  }

  var message: Blocktree_V1_SpaceLimit { .init(Quota(self.scope, path: self.path.bytes, limit: self.limit)) }
}
