// SPDX-License-Identifier: Apache-2.0

/// The limits of a mount, apart from those of ``MemoryCacheSize``.
package enum MountLimits {
  /// Maximum number of bytes that one operation reads or writes. The service does this in one atomic step.
  package static let transferByteCountMax = 1 << 20
  /// Maximum number of bytes that are buffered for one write step. Large steps are better, because each one waits for
  /// the disks of a majority.
  package static let writeStepByteCountMax = 2 << 20
  /// How often a lookup tries to open a file that is being replaced.
  static let retriedOpeningCountMax: Int = 16
  /// Files of up to this size are read when they are opened.
  package static let preloadedFileSizeMax = 128 << 10
  /// Bytes to read ahead at first, for a program that has read little sequentially.
  package static let initialReadAheadByteCount = 256 << 10
  /// The number of full transfers to read ahead of a program: the least for a near process or a slow link.
  static let readAheadTransferCounts: ClosedRange<Int> = 4...16
  /// How often the end of a file is read for one request, while appends keep overtaking the read.
  static let pageReadCountMax: Int = 64
  /// A notification checks this often whether a short read has settled, and this many times.
  static let shortReadCheckInterval: Duration = .milliseconds(5)
  static let shortReadCheckCountMax: Int = 200
  /// Maximum time for which written bytes are buffered.
  package static let writeBufferingTime = Duration.seconds(1)
  /// How long after a failed write a retry may leave no gap. Programs flush their buffers as they exit, and resume at
  /// the file's size. The time is limited so that a log continues after an outage.
  static let gapRefusalTime: Duration = .seconds(5)
  /// If a limit on space leaves less than this, the content of a file is kept for a while when a program empties it.
  static let lowSpaceByteThreshold: UInt64 = 1 << 30
  /// The largest such content, in bytes.
  static let formerContentSizeMax: UInt64 = 16 << 20
  /// The largest file that the domain copies to the trash before it is emptied, in bytes.
  static let copiedVersionSizeMax: UInt64 = 16 << 20
  /// The most files that show another file's inode number; see ``LargeFileEmptier``.
  static let exchangedInodeNumbersMax: Int = 65_536
  /// How long it is kept while the program has the file open.
  static let formerContentKeptTime = Duration.seconds(60)
  /// How long one operation may keep opening its file again while one process after another is lost.
  package static let reopeningTimeout = Duration.seconds(30)
  /// The pauses between attempts to get a `flock` that another mount may be releasing.
  static let flockRetryPauses: [Duration] = [2, 8, 30, 60, 150].map { .milliseconds($0) }
  /// Maximum number of names that are remembered for one file.
  package static let knownNamesPerFileMax = 8
  /// Maximum number of names that are listed for one directory.
  package static let namesPerListingMax = 1 << 22
  /// Number of names that stay in a directory listing after the program has received them, even if memory is short. One
  /// answer contains fewer names.
  static let deliveredNamesKeptMin = 8_192
  /// Size in bytes at which a new log file is begun; the previous one is kept.
  package static let logByteCountMax = 4 << 20
}
