// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Tells whether an answer may be older than a recall or an own change. Such an answer must not be cached.
///
/// Each request takes a ticket before it is sent. Each recall and each own change sets a fence, which stops the answers
/// with earlier tickets.
struct LeaseFences: Sendable {
  typealias Ticket = UInt64

  enum Subject: Hashable, Sendable {
    case description(FileID)
    case names(FileID)
    case absentNames(FileID)
    /// Everything in a directory.
    case directory(FileID)
  }

  private struct Period {
    var fences: [Subject: Ticket] = [:]
    var ownNames: [DirectoryReference: [PathComponent: Ticket]] = [:]
  }

  private var lastTicket: Ticket = 0
  /// Answers with this ticket or an earlier one are ignored.
  private var floor: Ticket = 0
  /// The last ticket before the present period.
  private var periodStart: Ticket = 0
  private var present = Period()
  private var former = Period()
  /// The number of unfinished own changes of each name.
  private var changingNames: [DirectoryReference: [PathComponent: Int]] = [:]
  /// The number of unfinished own changes of each description.
  private var changingFiles: [FileID: Int] = [:]

  mutating func takeTicket() -> Ticket {
    self.lastTicket += 1
    return self.lastTicket
  }

  /// Skips tickets, for callers that derive them from the time.
  mutating func advance(to ticket: Ticket) { self.lastTicket = max(self.lastTicket, ticket) }

  mutating func set(_ subject: Subject) { self.present.fences[subject] = self.lastTicket }

  /// Stops the answers to all earlier requests.
  mutating func setForEverything() {
    (self.floor, self.periodStart) = (self.lastTicket, self.lastTicket)
    (self.present, self.former) = (Period(), Period())
  }

  /// Frees the fences from before the last call, and stops the answers that they could concern.
  mutating func beginPeriod() {
    (self.floor, self.periodStart) = (self.periodStart, self.lastTicket)
    (self.former, self.present) = (self.present, Period())
  }

  func stops(_ ticket: Ticket, about subject: Subject) -> Bool {
    if case .description(let file) = subject, self.changingFiles[file] != nil { return true }
    return ticket <= self.floor || ticket <= self.present.fences[subject] ?? self.former.fences[subject] ?? 0
  }

  // MARK: Own changes

  mutating func beginChange(of file: FileID) { self.changingFiles[file, default: 0] += 1 }

  /// Returns whether neither a recall nor another change of the description has overlapped with this one.
  mutating func endChange(of file: FileID, begunWith ticket: Ticket) -> Bool {
    let count: Int = (self.changingFiles[file] ?? 1) - 1
    self.changingFiles[file] = count > 0 ? count : nil
    defer { self.set(.description(file)) }
    return !self.stops(ticket, about: .description(file))
  }

  mutating func beginChange(of name: PathComponent, in directory: DirectoryReference) {
    self.changingNames[directory, default: [:]][name, default: 0] += 1
  }

  /// Returns whether no other change of the name has overlapped with this one.
  mutating func endChange(of name: PathComponent, in directory: DirectoryReference, begunWith ticket: Ticket) -> Bool {
    let count = (self.changingNames[directory]?[name] ?? 1) - 1
    self.changingNames[directory]?[name] = count > 0 ? count : nil
    if self.changingNames[directory]?.isEmpty == true { self.changingNames[directory] = nil }
    defer { self.present.ownNames[directory, default: [:]][name] = self.lastTicket }
    return !self.stops(ticket, about: name, in: directory)
  }

  /// Whether an own change of the name is unfinished, or has ended after the ticket was taken.
  func stops(_ ticket: Ticket, about name: PathComponent, in directory: DirectoryReference) -> Bool {
    self.changingNames[directory]?[name] != nil
      || ticket <= self.present.ownNames[directory]?[name] ?? self.former.ownNames[directory]?[name] ?? 0
  }

  /// All names for which ``stops(_:about:in:)`` is true.
  func namesChanged(in directory: DirectoryReference, since ticket: Ticket) -> [PathComponent] {
    let ended = [self.present, self.former].flatMap { period in
      period.ownNames[directory]?.compactMap { ticket <= $0.value ? $0.key : nil } ?? []
    }
    return ended + (self.changingNames[directory].map { Array($0.keys) } ?? [])
  }
}

/// A directory as requests of the mount name it.
enum DirectoryReference: Hashable, Sendable {
  /// The directory at the mounted path.
  case root
  case id(FileID)

  init(_ directory: PathAndFileID) { self = directory.knownFile.map { .id($0.file) } ?? .root }
}
