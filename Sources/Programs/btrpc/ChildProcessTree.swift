// SPDX-License-Identifier: Apache-2.0

private import CLinux
internal import Foundation
internal import Glibc

/// The descendants of this process.
struct ChildProcessTree {
  struct Member {
    let id: pid_t
    let parent: pid_t
    let session: pid_t
  }

  /// Parents come before their children. Processes that have ended are left out.
  let members: [Member]

  /// Makes this process the new parent of descendants whose own parents end, so that it can still find them.
  static func adoptOrphans() { _ = blocktree_adopt_orphans() }

  /// Reads the current processes.
  init() {
    var children: [pid_t: [Member]] = [:]
    for name in (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? [] {
      guard let id = pid_t(name), let member = Self.member(id) else { continue }
      children[member.parent, default: []].append(member)
    }
    var members = children[getpid()] ?? []
    var index = 0
    while index < members.count {
      members += children[members[index].id] ?? []
      index += 1
    }
    self.members = members
  }

  /// Nil if the process has ended.
  private static func member(_ id: pid_t) -> Member? {
    guard let bytes = FileManager.default.contents(atPath: "/proc/\(id)/stat") else { return nil }
    // The preceding field is the program's name, which may contain any character; see proc_pid_stat(5).
    let fields = String(decoding: bytes, as: UTF8.self).split(separator: ")").last?.split(separator: " ") ?? []
    guard fields.count > 3, fields[0] != "Z", fields[0] != "X", let parent = pid_t(fields[1]),
      let session = pid_t(fields[3])
    else { return nil }
    return Member(id: id, parent: parent, session: session)
  }

  /// Sends a signal to descendants, including those that are being started.
  ///
  /// First stops the processes, so that none can start another one unseen. They continue after all have received the
  /// signal. Programs that a process then starts to clean up do not receive it.
  ///
  /// - Parameter select: chooses the processes.
  /// - Returns: the chosen processes.
  @discardableResult
  static func signal(_ number: Int32, _ select: ([Member]) -> [pid_t] = { $0.map(\.id) }) -> [pid_t] {
    var stopped: [pid_t] = []
    while true {
      let new = select(ChildProcessTree().members).filter { !stopped.contains($0) }
      if new.isEmpty { break }
      for id in new { kill(id, SIGSTOP) }
      stopped += new
    }
    for id in stopped { kill(id, number) }
    // Children first, so that no parent notices that its children were stopped.
    for id in stopped.reversed() { kill(id, SIGCONT) }
    return stopped
  }

  /// Ends all descendants, and returns when they have ended.
  ///
  /// - Parameter patience: the time between SIGTERM and SIGKILL.
  static func end(within patience: Duration) {
    self.signal(SIGTERM)
    let deadline = ContinuousClock.now + patience
    while self.hasChildrenAfterReaping() {
      if .now >= deadline { self.signal(SIGKILL) }
      usleep(10_000)
    }
  }

  /// Collects the exit statuses of children that have ended.
  ///
  /// - Returns: whether other children are still running.
  static func hasChildrenAfterReaping() -> Bool {
    var status: Int32 = 0
    while true {
      let id = waitpid(-1, &status, WNOHANG)
      if id == 0 { return true }
      if id < 0, errno != EINTR { return false }
    }
  }
}
