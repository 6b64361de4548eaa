// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// How far a file continues another one that had its name, when a program saves in several requests.
///
/// A file that replaces another one in a single request always continues it, and needs no such decision.
enum Continuation: Sendable {
  case unrelated
  /// The versions pass on, but links end. Versions need less evidence, because they give no user access.
  case versions
  case versionsAndLinks

  /// A request that may be a step of a save.
  struct Step: Sendable {
    let caller: TreePath
    let origin: RequestOrigin?
    /// Nanoseconds since 1970 UTC.
    let time: Int64
  }

  /// The file that has or gets the name.
  struct NextFile: Sendable {
    let owner: TreePath
    /// Nanoseconds since 1970 UTC. For an upload, this is its beginning.
    let created: Int64
    /// Whether the step creates the file.
    var isNew: Bool = false
    /// The name that the step renames the file from.
    var source: PathComponent?
  }

  enum Event: Sendable {
    /// The next file takes the free name.
    case naming
    /// The previous file is removed from where it was renamed to, after the next file has taken its name.
    case cleanup(isFromMount: Bool)
  }

  /// The longest pause within a save, in nanoseconds.
  private static let pauseMax: Int64 = 60_000_000_000
  /// The longest pause if only the timing shows that two requests belong together.
  private static let briefPauseMax: Int64 = 5_000_000_000

  /// - Parameter save: how the previous file lost its name.
  init(of save: SavesInProgress.Save, by next: NextFile, at event: Event, _ step: Step) {
    let (first, name): (Step, String) = (save.step, save.vacated.location.name.description)
    let isOneProcess: Bool = step.origin?.process != nil && step.origin?.process == first.origin?.process
    let isOwn: Bool = next.owner == step.caller
    let source: String? = next.source?.description
    let hasWorkingSource: Bool = source.map { KnownNames.isWorkingName($0, of: name) } ?? false
    // A large file takes longer than a pause, so its save counts from when writing began.
    let beganInTime: Bool = Self.areClose(first.time, next.created)
    let isLong: Bool = beganInTime && (next.isNew || isOneProcess && hasWorkingSource && next.created >= first.time)
    guard step.caller == first.caller, Self.areClose(first.time, step.time) || isLong else {
      self = .unrelated
      return
    }
    if let aside = save.temporaryName {
      let isWorkingName: Bool = KnownNames.isWorkingName(aside.description, of: name)
      switch event {
      // Under another name, the previous file may be meant to stay.
      case .naming: self = isWorkingName ? .versionsAndLinks : .unrelated
      case .cleanup where isOneProcess && isOwn: self = .versionsAndLinks
      case .cleanup(let isFromMount): self = isWorkingName || isFromMount || step.origin != nil ? .versions : .unrelated
      }
    } else if isOneProcess, isOwn, next.isNew || next.created >= first.time {
      self = .versionsAndLinks
    } else if let source, next.created <= first.time {
      // The next file existed before the removal, so both steps together are a rename over the previous file.
      let isAtOnce: Bool =
        first.origin != nil && step.origin != nil && Self.areClose(first.time, step.time, within: Self.briefPauseMax)
      let isForThisFile: Bool = beganInTime || KnownNames.originalNames(ofTemporary: source).contains(name)
      let passesLinks: Bool = isAtOnce || hasWorkingSource && isOwn && isForThisFile
      self = passesLinks ? .versionsAndLinks : hasWorkingSource ? .versions : .unrelated
    } else {
      self = .unrelated
    }
  }

  /// Whether two times, in nanoseconds, can belong to one save.
  static func areClose(_ one: Int64, _ other: Int64, within pause: Int64 = Self.pauseMax) -> Bool {
    abs(Int128(one) - Int128(other)) <= Int128(pause)
  }
}
