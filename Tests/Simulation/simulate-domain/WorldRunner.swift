// SPDX-License-Identifier: Apache-2.0

import DomainSimulation
import Foundation
import Glibc

/// Starts the simulated system, once for each job, and prints a summary.
struct WorldRunner {
  private let options: Options
  private let system: String
  private let program: String
  private let clientProgram: String
  /// The directory of all jobs. Its name has the same length for each user, because worlds depend on that.
  private let base = String(format: "/dev/shm/simulate-domain-%08x", getuid())

  private static let shownLogLinesMax = 100

  init(_ options: Options) throws {
    self.options = options
    self.system = try absolutePath("\(options.system)/simulate-system", hint: "`make simulate` builds it")
    self.program = try absolutePath(options.program, hint: "`make build` builds it")
    self.clientProgram = try absolutePath(options.clientProgram, hint: "`make build` builds it")
  }

  /// Runs all worlds, and prints a summary.
  ///
  /// - Returns: whether no world has failed.
  func run() throws -> Bool {
    let began = ContinuousClock.now
    let summary = try self.runWorlds()
    let isGood = summary.isGood(worldCount: self.options.worldCount)
    print(
      summary.text(
        worldCount: self.options.worldCount, endsAtFailure: self.options.endsAtFailure,
        duration: ContinuousClock.now - began))
    if !isGood { print("The directories and logs of the failed worlds are in \(self.base) until the next run.") }
    return isGood
  }

  /// Runs all worlds. If all have succeeded, removes their directories.
  func runWorlds() throws -> Summary {
    // The directory is in memory: the worlds copy their files, and sync often.
    let lock = try self.lockDirectory()
    defer { close(lock) }
    let jobCount = UInt64(min(max(1, self.options.jobCount), Int(self.options.worldCount)))
    var jobs: [(process: pid_t, directory: String)] = []
    for job in 0..<jobCount {
      let first = self.options.worldCount * job / jobCount
      let count = self.options.worldCount * (job + 1) / jobCount - first
      jobs.append(try self.start(job: job, from: self.options.firstSeed + first, count: count))
    }
    var summary = Summary()
    // Wait on the thread that has started the jobs: they end when it ends.
    for job in jobs {
      var status: Int32 = 0
      while waitpid(job.process, &status, 0) < 0, errno == EINTR {}
      if status != 0 { summary.hasFailedJob = true }
      summary.add(contentsOf: "\(job.directory)/world/\(WorldFiles.counts)")
    }
    // After a failure, worlds may have been left out.
    if summary.worldCount < self.options.worldCount, summary.failedCount == 0 || !self.options.endsAtFailure {
      for job in jobs { self.printLog("\(job.directory)/log") }
    }
    if summary.isGood(worldCount: self.options.worldCount) { try FileManager.default.removeItem(atPath: self.base) }
    return summary
  }

  /// Creates and locks an empty directory. Waits while another run uses it.
  ///
  /// - Returns: the open directory, which holds the lock.
  private func lockDirectory() throws -> Int32 {
    _ = mkdir(self.base, 0o700)
    let directory = open(self.base, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard directory >= 0 else { throw systemError(self.base) }
    if flock(directory, LOCK_EX | LOCK_NB) != 0 {
      print("Waiting for another run, which uses \(self.base).")
      fflush(nil)
      let error = flock(directory, LOCK_EX) == 0 ? nil : systemError(self.base)
      close(directory)
      if let error { throw error }
      // The other run may have removed the directory.
      return try self.lockDirectory()
    }
    for name in try FileManager.default.contentsOfDirectory(atPath: self.base) {
      try FileManager.default.removeItem(atPath: "\(self.base)/\(name)")
    }
    return directory
  }

  /// Prints the errors of a simulated system that has ended early.
  private func printLog(_ path: String) {
    let text = FileManager.default.contents(atPath: path).map { String(decoding: $0, as: UTF8.self) } ?? ""
    let lines = text.split(separator: "\n").filter { !$0.contains(": hash ") }
    for line in lines.suffix(Self.shownLogLinesMax) { print(line) }
  }

  private func start(job: UInt64, from seed: UInt64, count: UInt64) throws -> (process: pid_t, directory: String) {
    let directory = "\(self.base)/\(job)"
    let world = "\(directory)/world"
    guard mkdir(directory, 0o700) == 0, mkdir(world, 0o700) == 0 else { throw systemError(world) }
    // With links, the programs have the same paths in every clone.
    let links = [
      WorldFiles.program: self.program, WorldFiles.clientProgram: self.clientProgram,
      WorldFiles.director: Options.ownPath,
    ]
    for (link, program) in links {
      try FileManager.default.createSymbolicLink(atPath: "\(world)/\(link)", withDestinationPath: program)
    }
    let core = self.options.jobCount > 1 ? ["--core", "\(job)"] : []
    let director = DirectorOptions(self.options, firstSeed: seed, worldCount: count, directory: world)
    let command = [self.system] + core + ["\(world)/\(WorldFiles.director)"] + director.arguments
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_addopen(&actions, 2, "\(directory)/log", O_WRONLY | O_CREAT | O_APPEND, 0o600)
    let arguments = command.map { strdup($0) } + [nil]
    // The environment of a person would change the worlds.
    let variables = [strdup("PATH=/usr/bin:/bin"), nil]
    defer { for text in arguments + variables { free(text) } }
    var process: pid_t = 0
    let error = posix_spawn(&process, self.system, &actions, nil, arguments, variables)
    guard error == 0 else { throw SimulationError("\(self.system): \(String(cString: strerror(error)))") }
    return (process, directory)
  }
}

private func absolutePath(_ path: String, hint: String) throws -> String {
  guard let absolute = realpath(path, nil) else {
    throw SimulationError("\(path): \(String(cString: strerror(errno))); \(hint)")
  }
  defer { free(absolute) }
  return String(cString: absolute)
}

private func systemError(_ path: String) -> SimulationError {
  SimulationError("\(path): \(String(cString: strerror(errno)))")
}
