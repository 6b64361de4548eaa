// SPDX-License-Identifier: Apache-2.0

/// The state of the copy of a mounted directory on this machine.
package struct OfflineStatus: Codable, Hashable, Sendable {
  /// Whether a process can be reached. If not, the folder shows the copy, and is read-only.
  package var isReachable: Bool
  /// When ``isReachable`` changed last: RFC 3339, in UTC.
  package var since: String
  /// When the copy was last complete, except for files that do not fit or that the user may not read: RFC 3339, in UTC.
  /// Nil if the copy has not been complete since the directory was mounted.
  package var upToDateAt: String?
  package var fileCount: Int
  /// Files whose content is in the copy.
  package var keptFileCount: Int
  /// Files whose newest content is still to be copied.
  package var waitingFileCount: Int
  /// Files that are not copied, because there is not enough space.
  package var tooLargeFileCount: Int
  /// Disk space of the copy.
  package var byteCount: UInt64
  package var byteCountMax: UInt64
  /// Files that the domain lacks after a recovery; nil for none.
  package var setAsideFileCount: Int?
  /// The command that gives the user these files.
  package var rescueCommand: String?

  /// Tells the user how to get the files that are set aside; nil if there are none.
  package var setAsideAdvice: String? {
    guard let setAsideFileCount, let rescueCommand else { return nil }
    return "\(setAsideFileCount) files that the domain lacks after a recovery are set aside; to get them, run: "
      + rescueCommand
  }

  package init(
    isReachable: Bool, since: String, upToDateAt: String? = nil, fileCount: Int, keptFileCount: Int,
    waitingFileCount: Int, tooLargeFileCount: Int, byteCount: UInt64, byteCountMax: UInt64
  ) {
    self.isReachable = isReachable
    self.since = since
    self.upToDateAt = upToDateAt
    self.fileCount = fileCount
    self.keptFileCount = keptFileCount
    self.waitingFileCount = waitingFileCount
    self.tooLargeFileCount = tooLargeFileCount
    self.byteCount = byteCount
    self.byteCountMax = byteCountMax
  }
}
