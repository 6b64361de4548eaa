// SPDX-License-Identifier: Apache-2.0

/// The uploads of one login whose success its client has not seen.
///
/// rclone follows a successful PUT with PROPFIND. After any failure, it sends DELETE to remove a partial file, and may
/// repeat the PUT without a condition. This server leaves no partial files, so the DELETE would remove an intact one.
package struct UnconfirmedUploads: Sendable {
  package typealias Instant = ContinuousClock.Instant

  package enum Version: Hashable, Sendable {
    case absent
    case tagged(String)
  }

  private enum State { case running, stored, failed, cleanupRefused }

  private struct Upload {
    var state: State
    var changed: Instant
    /// The version that the first attempt would have replaced or has stored, and when an attempt last found it.
    var original: (version: Version, seen: Instant)?
  }

  package static let countMax: Int = 4_096
  private static let cleanupWindow: Duration = .seconds(300)
  private static let retryWindow: Duration = .seconds(3_600)
  /// For this long after the start, a DELETE may belong to an upload to the previous process.
  private static let restartWindow: Duration = .seconds(60)

  private let started: Instant?
  /// By the names of the path, which are equal in any Unicode form. A retry uses the form that rclone has listed.
  private var uploads: [[String]: Upload] = [:]
  /// Refused uploads whose DELETE is outstanding, oldest first. Overlapping runs send one each for the same path.
  private var refusals: [(names: [String], time: Instant)] = []
  /// Nil once the restart no longer matters.
  private var listedSinceStart: Set<WebPath>? = []

  /// - Parameter startedAt: when the server started; nil to refuse no removal because of that.
  package init(startedAt: Instant?) { self.started = startedAt }

  private func isSoonAfterStart(_ now: Instant) -> Bool { self.started.map { now - $0 < Self.restartWindow } ?? false }

  /// - Parameter present: nil if it is unknown.
  /// - Returns: the only version that a retry may replace; nil for a first attempt.
  package mutating func begin(_ path: WebPath, over present: Version?, now: Instant) -> Version? {
    var upload: Upload = Upload(state: .running, changed: now, original: present.map { ($0, now) })
    var required: Version?
    if let former = self.uploads.removeValue(forKey: path.names), let original = former.original,
      now - original.seen < Self.retryWindow
    {
      // bisync resolves a conflict by moving the other version away.
      required = present == .absent ? .absent : original.version
      if required != present { upload.original = original }
    }
    if self.uploads.count >= Self.countMax, let oldest = self.uploads.min(by: { $0.value.changed < $1.value.changed }) {
      self.uploads[oldest.key] = nil
    }
    self.uploads[path.names] = upload
    return required
  }

  /// - Parameter storedTag: the entity tag of the new version; nil if the upload has failed.
  package mutating func end(_ path: WebPath, begun: Instant, storedTag: String?, now: Instant) {
    if let storedTag { self.uploads[path.names]?.original = (version: Version.tagged(storedTag), seen: now) }
    // The server may notice a broken connection only after the cleanup or the retry.
    guard var upload = self.uploads[path.names], upload.state == .running, upload.changed == begun else { return }
    (upload.state, upload.changed) = (storedTag != nil ? .stored : .failed, now)
    if storedTag == nil { upload.original?.seen += now - begun }
    self.uploads[path.names] = upload
  }

  package mutating func forget(_ path: WebPath) { self.uploads[path.names] = nil }

  package mutating func noteRefusal(of path: WebPath, now: Instant) {
    if self.refusals.count >= Self.countMax { self.refusals.removeFirst() }
    self.refusals.append((names: path.names, time: now))
  }

  /// The entity tag of a stored upload that rclone has yet to check.
  package func uncheckedTag(of path: WebPath) -> String? {
    guard let upload = self.uploads[path.names], upload.state == .stored,
      case .tagged(let tag)? = upload.original?.version
    else { return nil }
    return tag
  }

  /// - Parameter mayShowLaterSave: rclone takes a later save of another size for its own damaged upload.
  package mutating func noteListing(of path: WebPath, mayShowLaterSave: Bool = false, now: Instant) {
    if !mayShowLaterSave, self.uploads[path.names]?.state == .stored { self.uploads[path.names] = nil }
    self.listedSinceStart?.insert(path)
    if !self.isSoonAfterStart(now) || self.listedSinceStart?.count == Self.countMax {
      self.listedSinceStart = nil
    }
  }

  /// A client that has read the newer version may replace it.
  package mutating func noteDownload(of path: WebPath) { self.uploads[path.names]?.original = nil }

  /// Whether a DELETE is the cleanup after an upload. Each upload has only one.
  package mutating func takeCleanup(of path: WebPath, now: Instant) -> Bool {
    guard !path.meansDirectory else { return false }
    self.refusals.removeAll { now - $0.time >= Self.cleanupWindow }
    if let index = self.refusals.firstIndex(where: { $0.names == path.names }) {
      self.refusals.remove(at: index)
      if self.uploads[path.names]?.state == .failed { self.uploads[path.names]?.state = .cleanupRefused }
      return true
    }
    guard let upload = self.uploads[path.names] else {
      // rclone looks at a file before it removes it on purpose.
      guard self.isSoonAfterStart(now), let listed = self.listedSinceStart else { return false }
      defer { self.noteListing(of: path, now: now) }
      return listed.isDisjoint(with: [path, path.parent ?? .root])
    }
    self.uploads[path.names]?.state = .cleanupRefused
    return upload.state == .running || upload.state != .cleanupRefused && now - upload.changed < Self.cleanupWindow
  }
}
