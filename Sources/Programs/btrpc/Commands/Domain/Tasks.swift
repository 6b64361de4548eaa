// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import Trust

/// `btrpc tasks`
struct TasksCommand: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "tasks",
    abstract: "List background tasks for files and directories.",
    discussion: """
      EXAMPLES:
        btrpc tasks
        btrpc tasks /projects --wait

      Tasks finish work such as 'btrpc rekey'. Sites below the path are left out. With --wait, the exit status is 1 if \
      a task is incomplete, or if files that have left a shared folder exceed their new owner's quota.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var taskWaitFlags: TaskWaitFlags

  @Argument(
    help: "A file or directory (default: /).", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  func run(_ client: Client) async throws {
    let path = self.path?.text ?? "/"
    let (found, gap): ([BackgroundTask], BlocktreeError?) = try await withErrorPath(path) {
      try await client.tasksAndGap(at: path)
    }
    if let gap, gap.isOutage { ListingGaps.check(gap, at: path) }
    var tasks: [BackgroundTask] = found
    var ended: [BackgroundTask] = []
    while self.taskWaitFlags.wait, !tasks.allSatisfy(\.isOver) {
      for (number, task) in tasks.enumerated() where !task.isOver {
        tasks[number] = try await self.taskWaitFlags.waitForEnd(of: task, client, isQuiet: self.options.json)
        ended.append(tasks[number])
      }
      // A rekey can begin further ones. Other tasks are left out, because schedules could prolong the wait forever.
      guard ended.contains(where: { $0.kind == .rekey }) else { break }
      let (later, laterGap) = try await withErrorPath(path) { try await client.tasksAndGap(at: path) }
      if let laterGap, laterGap.isOutage { ListingGaps.check(laterGap, at: path) }
      let known: Set<String> = Set(tasks.map(\.id))
      let begun: [BackgroundTask] = later.filter { $0.kind == .rekey && !known.contains($0.id) }
      tasks += begun
      ended += begun.filter(\.isOver)
    }
    if self.options.json {
      try JSONOutput.print(tasks.map(TaskJSON.init))
    } else if tasks.isEmpty {
      if gap?.isOutage != true { try CommandOutput.printLine("there are no background tasks") }
    } else {
      for line in TaskText.table(tasks) { try CommandOutput.printLine(line) }
      for task in tasks {
        for note in task.notes { CommandOutput.printNote(note, about: task.path) }
      }
    }
    if let directory = try? (self.path ?? RemotePath(text: "/")).treePathCheckingDomain(in: client.profile) {
      await UncoveredClusters.printNote(below: [directory], client, advice: "name a site to see its tasks")
    }
    // A handover that does not fit has ended, but its work remains, unless the folder is deleted.
    if self.taskWaitFlags.wait { ended += tasks.filter { $0.kind == .handover } }
    if ended.contains(where: { $0.endedIncomplete && !($0.kind == .handover && $0.isInTrash) }) {
      throw ExitCode.failure
    }
  }
}

/// `btrpc node drain`: takes a directory back from its cluster.
struct ClusterDrain: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "drain",
    abstract: "Move a directory's data from its own cluster to the parent's cluster.",
    discussion: """
      EXAMPLES:
        btrpc node drain /site-b --wait
        btrpc node drain /site-b --cancel

      With --wait, the exit status is 1 if the move was cancelled or is incomplete. See docs/sites.md#remove-a-site.
      """)

  @OptionGroup var options: GlobalOptions

  @OptionGroup var taskWaitFlags: TaskWaitFlags

  @Flag(help: "Cancel it, unless it is about to finish, and remove the copied data.")
  var cancel = false

  @Argument(
    help: "The directory that has a cluster of its own.", completion: RemotePath.completion,
    transform: RemotePath.parse)
  var path: RemotePath

  func run(_ client: Client) async throws {
    let path = self.path.text
    let task: BackgroundTask
    do { task = try await client.drain(path, cancelling: self.cancel) } catch let error as BlocktreeError {
      guard let scope = error.exceededSpaceLimit else { throw PathFailure(path: path, error: error) }
      throw CommandFailure(
        "\(path): nothing was changed: the data does not fit within the parent cluster's limit for \(scope.text)"
          + "\(ErrorText.neededSpaceClause(error)); raise the limit with 'btrpc quota set', "
          + "or remove files and empty the trash")
    }
    if self.cancel {
      let ended =
        self.taskWaitFlags.wait
        ? try await self.taskWaitFlags.waitForEnd(of: task, client, isQuiet: self.options.json) : task
      if self.options.json { try JSONOutput.print(TaskJSON(ended)) }
      return
    }
    try await self.taskWaitFlags.waitOrReport(task, of: path, client, json: self.options.json) { $0 ?? TaskJSON(task) }
  }
}

/// The flags `--wait` and `--quiet`, for commands that start a background task.
struct TaskWaitFlags: ParsableArguments {
  @Flag(help: "Wait until the background task is done, too.")
  var wait = false

  @Flag(name: .shortAndLong, help: "Show no progress.")
  var quiet = false

  /// How long to wait while no process answers, before the command fails. Other processes may take over the task
  /// meanwhile.
  private static let silenceTimeout = Duration.seconds(300)
  private static let pollInterval = Duration.milliseconds(300)
  /// After this many answers in a row that the task is unknown, it counts as ended. A new leader does not know a task
  /// before it has read it.
  private static let unknownAnswerCountMax = 10

  /// Finishes a command that has started a background task: waits for the task, or prints a note about it.
  ///
  /// - Parameter report: makes the JSON output.
  func waitOrReport(
    _ task: BackgroundTask?, of path: String, _ client: Client, json: Bool,
    _ report: (TaskJSON?) throws -> some Encodable
  ) async throws {
    guard let task else {
      if json { try JSONOutput.print(report(nil)) }
      return
    }
    for note in task.notes { CommandOutput.printNote(note, about: task.path) }
    guard self.wait else {
      if json { return try JSONOutput.print(report(TaskJSON(task))) }
      let what = task.kind == .drain ? "moving the data of its cluster" : "encrypting existing data again"
      return try CommandOutput.printLine(
        Terminal.escaped("\(path): \(what), in the background; see 'btrpc tasks \(ShellWord.quoted(task.path))'"))
    }
    let ended = try await self.waitForEnd(of: task, client, isQuiet: json)
    if json {
      try JSONOutput.print(report(TaskJSON(ended)))
    } else {
      try CommandOutput.printLine(TaskText.line(ended))
    }
    if ended.endedIncomplete { throw ExitCode.failure }
  }

  /// Waits until a task has ended, and returns its final state.
  func waitForEnd(of task: BackgroundTask, _ client: Client, isQuiet: Bool) async throws -> BackgroundTask {
    let progress = TaskProgressLine(isQuiet: self.quiet || isQuiet)
    defer { progress.finish() }
    var (last, lastHeard, missCount) = (task, ContinuousClock.now, 0)
    var printed: Set<String> = Set(task.notes)
    while !last.isOver {
      progress.draw(last)
      try await Task.sleep(for: Self.pollInterval)
      do {
        if let present = try await client.task(last) {
          var news: [String] = present.notes
          // Without a progress line, the command would wait at a limit without saying why.
          if present.kind == .drain, present.state == .waiting, !progress.isEnabled, let problem = present.problem {
            news.append("the drain waits, and will be retried: \(problem)")
          }
          for note in news where printed.insert(note).inserted {
            progress.finish()
            CommandOutput.printNote(note, about: task.path)
          }
          (last, lastHeard, missCount) = (present, .now, 0)
          continue
        }
        missCount += 1
      } catch let error as BlocktreeError where error.reason == .permissionDenied {
        // A cluster with many tasks replaces all keys in its directory with one task, which has another owner.
        throw CommandFailure(
          "\(task.path): the change is made, and existing data is encrypted again in the background; "
            + "only the owner of this directory can see when that is done")
      } catch let error as BlocktreeError {
        guard error.retry != .never || error.code == .deadlineExceeded || error.code == .unavailable,
          lastHeard + Self.silenceTimeout > .now
        else { throw PathFailure(path: task.path, error: error) }
      }
      guard missCount < Self.unknownAnswerCountMax else {
        throw CommandFailure("\(task.path): the task has ended, and its result is unknown; check what it has done")
      }
    }
    return last
  }
}

extension BackgroundTask {
  /// Whether the task ended before all was done.
  var endedIncomplete: Bool { self.state == .cancelled || self.problem != nil }

  fileprivate var isInTrash: Bool {
    (try? TreePath(parsing: self.path))?.components.contains(where: \.isInTrash) ?? false
  }
}

/// A task as printed by the commands.
struct TaskJSON: Encodable {
  var id: String
  var kind: String
  var path: String
  var file: String
  var started: String
  /// `running`, `waiting`, `finished` or `cancelled`.
  var state: String
  var inodesDone: UInt64
  var inodesTotal: UInt64
  var bytesDone: UInt64
  var bytesTotal: UInt64
  var step: String?
  var problem: String?
  var notes: [String]?

  init(_ task: BackgroundTask) {
    self.id = task.id
    self.kind = task.kind.description
    self.path = task.path
    self.file = task.file.description
    self.started = task.started.description
    self.state = task.state.rawValue
    self.inodesDone = task.inodesDone
    self.inodesTotal = task.inodesTotal
    self.bytesDone = task.bytesDone
    self.bytesTotal = task.bytesTotal
    self.step = task.step.isEmpty ? nil : task.step
    self.problem = task.problem
    self.notes = task.notes.isEmpty ? nil : task.notes
  }
}

/// Descriptions of tasks.
enum TaskText {
  static func table(_ tasks: [BackgroundTask]) -> [String] {
    let header = ["Task", "Path", "State", "Files", "Bytes", "Started", "Now"]
    let rows = tasks.map { task in
      [
        task.kind.description, task.path, self.state(of: task),
        self.doneOfTotalText(task.inodesDone, task.inodesTotal) { "\($0)" },
        self.doneOfTotalText(task.bytesDone, task.bytesTotal, Format.size), Format.time(task.started),
        task.problem ?? task.step,
      ].map(Terminal.escaped)
    }
    return Format.table([header] + rows, right: [3, 4])
  }

  /// Describes how a task has ended.
  static func line(_ task: BackgroundTask) -> String {
    let amount = "\(task.inodesDone) \(task.inodesDone == 1 ? "file" : "files"), \(Format.size(task.bytesDone))B"
    return Terminal.escaped(
      "\(task.path): \(task.kind) \(self.state(of: task)), \(amount)" + (task.problem.map { ": \($0)" } ?? ""))
  }

  /// The node reports a handover that does not fit as finished, so that programs stop waiting. It will run again.
  private static func state(of task: BackgroundTask) -> String {
    let waits: Bool = task.kind == .handover && task.state == .finished && task.problem != nil
    return (waits ? .waiting : task.state).rawValue
  }

  private static func doneOfTotalText(_ done: UInt64, _ total: UInt64, _ format: (UInt64) -> String) -> String {
    total > done ? "\(format(done))/\(format(total))" : format(done)
  }

  /// Describes the progress of a running task.
  static func progress(_ task: BackgroundTask) -> String {
    let figures = [
      self.doneOfTotalText(task.inodesDone, task.inodesTotal) { "\($0)" } + " files",
      self.doneOfTotalText(task.bytesDone, task.bytesTotal, Format.size) + "B",
    ]
    let note = task.problem ?? task.step
    return Terminal.escaped(
      (["\(task.kind) \(task.path)"] + figures + (note.isEmpty ? [] : [note])).joined(separator: "  "))
  }
}

/// A progress line on the terminal. Prints nothing if standard error is not a terminal.
private struct TaskProgressLine {
  let isEnabled: Bool

  init(isQuiet: Bool) { self.isEnabled = !isQuiet && Terminal.isErrorTerminal }

  func draw(_ task: BackgroundTask) {
    guard self.isEnabled else { return }
    Terminal.writeError("\r\u{1b}[K\(TaskText.progress(task).prefix(max(8, Terminal.width - 1)))")
  }

  func finish() {
    if self.isEnabled { Terminal.writeError("\r\u{1b}[K") }
  }
}
