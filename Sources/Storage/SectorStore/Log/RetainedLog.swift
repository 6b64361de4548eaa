// SPDX-License-Identifier: Apache-2.0

/// The applied entries that an orderly close has kept for members that lag.
struct RetainedLog: Sendable {
  /// The term of the entry before `headers`.
  private(set) var precedingTerm: UInt64 = 0
  /// Oldest first, through the last applied entry. Contains no membership.
  private(set) var headers: [LogEntryHeader] = []
  private(set) var logBytes: Int = 0
  /// The blocks that these entries do not contain themselves.
  private(set) var blocks: [LoggedChange.BlockPlacement] = []

  init() {}

  /// Reads backwards from `applied`. Stops at damage, and at a membership, because the one before it is unknown.
  init(_ log: SegmentedLog, after first: LogIndex, through applied: LogIndex, _ configuration: StoreConfiguration) {
    // Without limits, frequent restarts would keep the whole log.
    let countMax: Int = Int(clamping: configuration.retainedEntriesMin) + configuration.checkpointThresholdEntries
    guard var entry = try? log.entry(applied), entry.term <= log.hardState.term else { return }
    while entry.index > first, self.headers.count < countMax, self.logBytes < configuration.retainedLogBytesMin,
      let content = LogContent(encoded: entry.payload),
      let previous = try? log.entry(LogIndex(entry.index.rawValue - 1))
    {
      if case .membership = content { break }
      if case .change(let body) = content, body.inlinedBlockBytes.isEmpty { self.blocks += body.blocks }
      let logBytes: Int = SegmentedLog.frameBytes(payload: entry.payload.count)
      self.headers.append(content.header(term: entry.term, logBytes: logBytes, configuration))
      self.logBytes += logBytes
      entry = previous
    }
    self.precedingTerm = entry.term
    self.headers.reverse()
  }
}
