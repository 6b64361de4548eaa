// SPDX-License-Identifier: Apache-2.0

/// Decides whether the kernel may get fewer bytes than it has requested for its cache.
///
/// The kernel pads a short answer with zeros, and shortens the file to hide them. But it keeps its size if it has
/// processed other news of the file since it made the request, and such news can cross a request unseen. So a read that
/// ends before the kernel's size is refused at first. The kernel then repeats it, and gets the short answer only if it
/// was told nothing in between. Only a second refusal reaches the program.
struct ShortReadGuard: Sendable {
  typealias Instant = ContinuousClock.Instant

  /// How long the kernel may take to process an answer, which it does in the thread of the calling program.
  static let settlingTime: Duration = .milliseconds(30)
  /// How long notifications wait for the kernel to repeat a refused read.
  static let retryTime: Duration = .milliseconds(250)
  /// How often pages are dropped for one change, if short reads keep arriving.
  static let dropCountMax: Int = 3

  /// The largest size that the kernel may have.
  private(set) var sizeMax: UInt64
  /// Counts the refusals that began a period without news. A request is safe only within one period.
  private(set) var period: UInt32 = 0
  /// The largest size that the kernel may have kept because of news in this period.
  private var sizeInPeriodMax: UInt64 = .max
  /// The next answers that the kernel may ignore, because a notification has overtaken them.
  private var doubtfulAnswerCount: UInt8 = 0
  private var settlingEnd: Instant?

  init(kernelSize: UInt64) { self.sizeMax = kernelSize }

  /// Notes attributes that the kernel gets in an answer.
  mutating func recordAnswer(size: UInt64) {
    self.sizeMax = self.doubtfulAnswerCount > 0 ? max(self.sizeMax, size) : size
    if self.doubtfulAnswerCount > 0 { self.doubtfulAnswerCount -= 1 }
    self.sizeInPeriodMax = max(self.sizeInPeriodMax, size)
  }

  /// Notes a write or a notification after which the kernel has at least this size.
  mutating func recordGrowth(to size: UInt64) {
    self.sizeMax = max(self.sizeMax, size)
    self.sizeInPeriodMax = .max
  }

  /// Notes a notification before it is sent.
  mutating func recordNotification(size: UInt64 = 0) {
    self.recordGrowth(to: size)
    self.doubtfulAnswerCount = 2
  }

  /// Whether notifications should wait, so that the kernel accepts a short answer.
  func isSettling(at now: Instant) -> Bool { self.settlingEnd.map { now < $0 } ?? false }

  /// Whether the kernel may get a short answer. If so, notes that it does.
  ///
  /// - Parameters:
  ///   - end: the offset after the answer's last byte.
  ///   - lastPage: the offset of the last requested page, because read-ahead stops at the kernel's size. Nil for a
  ///     single page, which the kernel also requests if a local program has just truncated the file.
  ///   - period: ``period`` when the request arrived.
  mutating func admitAnswer(endingAt end: UInt64, lastPage: UInt64?, period: UInt32, at now: Instant) -> Bool {
    let hasPageAfterEnd: Bool = lastPage.map { $0 >= end } ?? false
    if end >= self.sizeMax, !hasPageAfterEnd {
      // The kernel knows this end, so no retry is outstanding.
      self.settlingEnd = self.settlingEnd.map { min($0, now + Self.settlingTime) }
      return true
    }
    guard period == self.period, self.sizeInPeriodMax <= end else { return false }
    (self.sizeMax, self.sizeInPeriodMax) = (end, end)
    self.settlingEnd = now + Self.settlingTime
    return true
  }

  /// Holds notifications back. Refuse the read after ``settlingTime``, when the kernel has processed earlier news.
  mutating func prepareRefusal(at now: Instant) { self.settlingEnd = now + Self.settlingTime + Self.retryTime }

  mutating func recordRefusal(endingAt end: UInt64, at now: Instant) {
    self.settlingEnd = now + Self.retryTime
    // The kernel has several requests in flight, and one refusal must not spoil the retry of another.
    guard self.sizeInPeriodMax > end else { return }
    self.period &+= 1
    self.sizeInPeriodMax = 0
  }
}
