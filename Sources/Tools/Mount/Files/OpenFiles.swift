// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc

/// The files that programs have open.
struct OpenFiles<File: DomainFile>: Sendable {
  struct Opening: Sendable {
    let file: ReopenableFile<File>
    let reader: ReadAhead
    let writes: WriteQueue
    /// Nil if no write can fail after `close`.
    let writers: FileWriters?
    /// Whether writes go to the end of the file.
    let appends: Bool
    /// The content before the file was emptied through this opening, if it may have to be stored again.
    var formerContent: FormerContent?
    let openedAt = ContinuousClock.now
    /// The thread that has opened the file; 0 if unknown.
    var thread: UInt32 = 0

    /// Whether a thread belongs to the process that has opened the file. Unknown threads count as one process.
    func isOpenedByProcess(of other: UInt32) -> Bool {
      other == self.thread || access("/proc/\(other)/task/\(self.thread)", F_OK) == 0
    }
  }

  private var openings: [FUSEHandle: Opening] = [:]
  private var handlesByNode: [FUSENode: [FUSEHandle]] = [:]
  /// The latest known description of each file.
  private var latestInfos: [FUSENode: FileInfo] = [:]
  private var kernelAttributes: [FUSENode: KernelAttributes] = [:]

  subscript(_ handle: FUSEHandle) -> Opening? { self.openings[handle] }

  var all: [Opening] { Array(self.openings.values) }

  func all(of node: FUSENode) -> [Opening] {
    guard let handles = self.handlesByNode[node] else { return [] }
    return handles.compactMap { self.openings[$0] }
  }

  func latestInfo(_ node: FUSENode) -> FileInfo? { self.latestInfos[node] }

  func knownState(_ node: FUSENode) -> ReadAhead.KnownState? { self.latestInfos[node].map { ReadAhead.KnownState($0) } }

  /// Whether a program has a file open for appending.
  func isOpenForAppending(_ node: FUSENode) -> Bool {
    self.handlesByNode[node]?.contains { self.openings[$0]?.appends ?? false } ?? false
  }

  /// Notes that a thread asks about a file, which may be open.
  mutating func recordRequest(_ node: FUSENode, by thread: UInt32, at now: ContinuousClock.Instant) {
    self.kernelAttributes[node]?.recordRequest(by: thread, at: now)
  }

  /// The changes that the kernel must be told before it gets a description of a file.
  func requiredNotifications(of node: FUSENode, in info: FileInfo, hasPages: Bool)
    -> KernelAttributes.RequiredNotifications
  {
    self.kernelAttributes[node]?.requiredNotifications(in: info, hasPages: hasPages, at: .now) ?? []
  }

  /// Notes that the kernel was told all changes in a description.
  mutating func recordNotification(_ info: FileInfo, of node: FUSENode) {
    self.kernelAttributes[node]?.recordNotification(info)
  }

  /// Notes that the kernel gets a description of a file as an answer. It may ignore the attributes; see
  /// ``KernelAttributes``.
  mutating func recordReplyToKernel(_ info: FileInfo, of node: FUSENode) {
    self.kernelAttributes[node]?.recordReplyToKernel(info, at: .now)
  }

  /// Stores a newer description from the domain.
  mutating func recordInfo(_ info: FileInfo, of node: FUSENode) {
    // Answers can arrive out of order. All states of a deferred file have version 0.
    guard let present = self.latestInfos[node], info.version > present.version || present.version == 0 else { return }
    self.latestInfos[node] = info
  }

  mutating func add(_ opening: Opening, _ handle: FUSEHandle, _ info: FileInfo) {
    let node = opening.file.node
    self.openings[handle] = opening
    self.handlesByNode[node, default: []].append(handle)
    if self.latestInfos[node] == nil { self.latestInfos[node] = info } else { self.recordInfo(info, of: node) }
    if self.kernelAttributes[node] == nil { self.kernelAttributes[node] = KernelAttributes(info) }
  }

  mutating func recordOpener(_ thread: UInt32, of handle: FUSEHandle) { self.openings[handle]?.thread = thread }

  mutating func remove(_ handle: FUSEHandle) -> Opening? {
    guard let opening = self.openings.removeValue(forKey: handle) else { return nil }
    let node = opening.file.node
    self.handlesByNode[node]?.removeAll { $0 == handle }
    if self.handlesByNode[node]?.isEmpty == true {
      (self.handlesByNode[node], self.latestInfos[node], self.kernelAttributes[node]) = (nil, nil, nil)
    }
    return opening
  }
}
