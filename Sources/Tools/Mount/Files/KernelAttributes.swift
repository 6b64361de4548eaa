// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The attributes of an open file that the kernel knows, to find changes that an answer would not tell it.
///
/// The kernel drops its cached contents when size or modification time change. But it ignores the attributes in an
/// answer if another answer has changed those of the same file since the request. A program that has just written a
/// line would then read only up to the former end. So changes are sent separately from the answer if several threads
/// use the file, or if size and time are unchanged.
struct KernelAttributes: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// Changes of a file that the kernel would not learn from the answer to its present request. So it must be notified
  /// of them before the answer.
  struct RequiredNotifications: OptionSet, Hashable, Sendable {
    let rawValue: UInt8

    /// The kernel must drop its cached contents. After this notification, it ignores the attributes in the answer.
    static let contents = RequiredNotifications(rawValue: 1 << 0)
    /// The kernel must learn that the file has at least the size in its new description.
    static let size = RequiredNotifications(rawValue: 1 << 1)
  }

  private var infoKnownToKernel: FileInfo
  private var lastRequest: (thread: UInt32, at: Instant)?
  private var multithreadedUntil: Instant?

  /// How long a file counts as used by several threads, after two of them have used it in quick succession.
  static let multithreadedDuration = Duration.seconds(1)

  /// - Parameter info: the file's description on opening.
  init(_ info: FileInfo) { self.infoKnownToKernel = info }

  /// Notes a thread's request about the file. If another thread has just made one, the file counts as used by several
  /// threads.
  ///
  /// - Parameter thread: 0 if unknown.
  mutating func recordRequest(by thread: UInt32, at now: Instant) {
    if let lastRequest, lastRequest.thread != thread || thread == 0, now - lastRequest.at < Self.multithreadedDuration {
      self.multithreadedUntil = now + Self.multithreadedDuration
    }
    self.lastRequest = (thread, now)
  }

  private func isMultithreaded(at now: Instant) -> Bool { self.multithreadedUntil.map { now < $0 } ?? false }

  /// The changes that the kernel must be told before it gets a description of the file.
  ///
  /// - Parameter hasPages: whether the kernel may have cached contents of the file.
  func requiredNotifications(in info: FileInfo, hasPages: Bool, at now: Instant) -> RequiredNotifications {
    guard
      info.version != self.infoKnownToKernel.version
        || info.version > 0 && info.changed != self.infoKnownToKernel.changed
    else { return [] }
    // The file may only have lost its name. Then the kernel's pages can be the only copy.
    if let token = info.contentToken, token == self.infoKnownToKernel.contentToken, self.hasSameSizeAndTime(info) {
      return []
    }
    guard self.isMultithreaded(at: now) else { return hasPages && self.hasSameSizeAndTime(info) ? .contents : [] }
    // Only an answer, or a read that ends early, can make a file shorter in the kernel. After `.contents`, the kernel
    // ignores the answer's attributes. So omit it if the file got shorter and the kernel has no pages to drop.
    return hasPages || !self.isSmallerThanKnown(info) ? [.contents, .size] : .size
  }

  private func isSmallerThanKnown(_ info: FileInfo) -> Bool { info.size < self.infoKnownToKernel.size }

  private func hasSameSizeAndTime(_ info: FileInfo) -> Bool {
    info.size == self.infoKnownToKernel.size && info.modified == self.infoKnownToKernel.modified
  }

  /// Notes that the kernel was told all changes in a description.
  mutating func recordNotification(_ info: FileInfo) {
    if info.version >= self.infoKnownToKernel.version { self.infoKnownToKernel = info }
  }

  /// Notes that the kernel gets a description as an answer, without separate notifications. If the kernel may ignore
  /// the attributes in it, they do not count as known.
  mutating func recordReplyToKernel(_ info: FileInfo, at now: Instant) {
    if self.isSmallerThanKnown(info) || !self.hasSameSizeAndTime(info) && !self.isMultithreaded(at: now) {
      self.recordNotification(info)
    }
  }
}
