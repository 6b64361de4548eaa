// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Decides which process may write the next version of a contended inode.
///
/// A process whose commit has lost a conflict joins the inode's line. The first in line has the turn: commits of others
/// wait until it has retried. A turn is short, because the process may not retry at all. Its length follows the time
/// that the process has needed for its last retries.
struct TurnTable: Sendable {
  /// The turn for which a commit waits.
  struct Turn: Hashable, Sendable {
    let file: FileID
    let number: UInt64
  }

  private struct Line {
    /// Never empty.
    var processes: [TreePath]
    let turnNumber: UInt64
    var start: ContinuousClock.Instant
    var end: ContinuousClock.Instant
    var renewalCount: Int = 0
  }

  static let turnLengths: ClosedRange<Duration> = .milliseconds(25)...(.seconds(1))
  /// A retry can conflict with commits that began before the turn. The turn then begins again, at most this often.
  static let renewalCountMax: Int = 3
  /// The most lines, processes in a line, and remembered lengths of turns.
  static let countMax: Int = 256

  private var lines: [FileID: Line] = [:]
  private var lengths: [TreePath: Duration] = [:]
  /// The last turn that each process has let expire.
  private var missed: [TreePath: (file: FileID, end: ContinuousClock.Instant)] = [:]
  private var lastTurnNumber: UInt64 = 0

  var isEmpty: Bool { self.lines.isEmpty }

  /// The turn of another process for which a commit must wait. A process that has a turn itself never waits, so two
  /// processes cannot wait for each other.
  ///
  /// - Parameter concerned: the inodes in `written`, and those on which the commit has conditions.
  mutating func blockingTurn(
    for process: TreePath, written: [FileID], concerned: [FileID], at now: ContinuousClock.Instant
  ) -> Turn? {
    self.expire(at: now)
    if concerned.contains(where: { self.lines[$0]?.processes.first == process }) { return nil }
    for file in written {
      if let line = self.lines[file] { return Turn(file: file, number: line.turnNumber) }
    }
    return nil
  }

  mutating func isOver(_ turn: Turn, at now: ContinuousClock.Instant) -> Bool {
    self.expire(at: now)
    return self.lines[turn.file]?.turnNumber != turn.number
  }

  mutating func noteConflict(of process: TreePath, on file: FileID, at now: ContinuousClock.Instant) {
    self.expire(at: now)
    if let missed = self.missed.removeValue(forKey: process) {
      let wasTooShort: Bool = missed.file == file && now < missed.end + Self.turnLengths.upperBound
      self.setLength(wasTooShort ? self.length(for: process) * 2 : .zero, for: process)
    }
    guard var line = self.lines[file] else {
      if self.lines.count < Self.countMax { self.beginTurn(on: file, for: [process], at: now) }
      return
    }
    if line.processes.first == process {
      guard line.renewalCount < Self.renewalCountMax else {
        return self.beginTurn(on: file, for: line.processes.dropFirst() + [process], at: now)
      }
      (line.start, line.end) = (now, now + self.length(for: process))
      line.renewalCount += 1
    } else if !line.processes.contains(process), line.processes.count < Self.countMax {
      line.processes.append(process)
    }
    self.lines[file] = line
  }

  /// Takes a process out of the lines of these inodes, because its commit has ended without a conflict.
  mutating func noteEnd(ofCommitBy process: TreePath, concerning files: [FileID], at now: ContinuousClock.Instant) {
    for file in files {
      guard let line = self.lines[file] else { continue }
      let others: [TreePath] = line.processes.filter { $0 != process }
      guard line.processes.first == process else {
        self.lines[file]?.processes = others
        continue
      }
      self.setLength((now - line.start) * 3, for: process)
      self.beginTurn(on: file, for: others, at: now)
    }
  }

  private mutating func expire(at now: ContinuousClock.Instant) {
    for (file, line) in self.lines where line.end <= now {
      if self.missed.count >= Self.countMax { self.missed = [:] }
      if let process = line.processes.first { self.missed[process] = (file, line.end) }
      self.beginTurn(on: file, for: Array(line.processes.dropFirst()), at: line.end)
    }
  }

  private mutating func beginTurn(on file: FileID, for processes: [TreePath], at now: ContinuousClock.Instant) {
    self.lastTurnNumber += 1
    self.lines[file] = processes.first.map {
      Line(processes: processes, turnNumber: self.lastTurnNumber, start: now, end: now + self.length(for: $0))
    }
  }

  private func length(for process: TreePath) -> Duration { self.lengths[process] ?? Self.turnLengths.lowerBound }

  private mutating func setLength(_ length: Duration, for process: TreePath) {
    if self.lengths.count >= Self.countMax { self.lengths = [:] }
    self.lengths[process] = min(max(length, Self.turnLengths.lowerBound), Self.turnLengths.upperBound)
  }
}
