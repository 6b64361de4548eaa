// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import SectorStore
internal import Support

/// The number of files and connections that this process may have open at a time. A store keeps a data file open for
/// each GiB.
package enum OpenFileLimit {
  /// The value that the systemd unit sets, too.
  package static let countMax: UInt = 524_288
  /// For the log, the index and the first connections.
  private static let otherFileCount: UInt64 = 64
  private static let resource: __rlimit_resource_t = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)

  /// Raises the limit to ``countMax``, or as far as the system allows. Shells set 1,024, which programs from before
  /// `poll` need.
  package static func raise() {
    var limit = rlimit()
    guard getrlimit(self.resource, &limit) == 0 else { return }
    let wanted = min(limit.rlim_max, self.countMax)
    guard limit.rlim_cur < wanted else { return }
    limit.rlim_cur = wanted
    _ = setrlimit(self.resource, &limit)
  }

  /// Throws if the limit is too low for this store, or for a copy of it. Opening the store reports other problems.
  static func require(forStoreAt path: String) throws(NodeError) {
    try self.require(dataFileCount: UInt64((try? OwnerOnlyFiles.list(path + "/data"))?.count ?? 0))
  }

  /// Throws if the limit is too low for a new store of this size.
  static func require(forStoreOf byteCount: UInt64) throws(NodeError) {
    // Sectors and tree nodes each end with an incomplete file.
    try self.require(dataFileCount: byteCount / UInt64(StoreConfiguration(generation: 0).dataFileBytes) + 2)
  }

  private static func require(dataFileCount: UInt64) throws(NodeError) {
    var limit: rlimit = rlimit()
    guard getrlimit(self.resource, &limit) == 0, limit.rlim_cur < dataFileCount + self.otherFileCount else { return }
    throw .openFileLimit(needed: dataFileCount + self.otherFileCount, allowed: UInt64(limit.rlim_cur))
  }
}
