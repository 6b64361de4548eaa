// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Mounts directories of a domain as folders of this machine while a test runs.
package enum MountedFolder {
  /// Mounts a directory with `btrpc`, and calls `body` with the folder. Fails if `btrpc` reports an error that it could
  /// not return to a program, or if it does not end with status 0.
  ///
  /// - Parameters:
  ///   - profile: the profile of the user who mounts.
  ///   - options: further options of `btrpc mount`.
  package static func with<Result>(
    _ path: String, profile: String, _ options: [String] = [], _ body: (String) async throws -> Result
  ) async throws -> Result {
    try await self.with(path, profile: profile, options, through: { ($0, $1) }) { folder, _ in try await body(folder) }
  }

  /// Mounts a directory for tests that act on the mounting process, or run it somewhere else.
  ///
  /// - Parameters:
  ///   - command: turns a program and its arguments into the command to start, such as one in a network namespace.
  ///   - body: also gets the process that serves the folder.
  package static func with<Result>(
    _ path: String, profile: String, _ options: [String] = [],
    through command: (String, [String]) throws -> (String, [String]),
    _ body: (String, Program) async throws -> Result
  ) async throws -> Result {
    let scratch = try Scratch()
    let folder = "\(scratch.path)/folder"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: false)
    let (name, arguments) = try command(
      "btrpc", ["mount", "--foreground", "--profile", profile] + options + [path, folder])
    let program = try Program(name, arguments, isStoppable: true)
    do {
      guard try await program.line() != nil else { throw TestError("\(path) is not mounted: \(program.errors)") }
      let result = try await body(folder, program)
      program.signal(SIGINT)
      let end = try await program.end()
      // On purpose, tests mount the same directory twice and open a database in both, and stress-ng sets attributes
      // until it gets ENOSPC.
      let errors = end.errors.split(separator: "\n").filter {
        !$0.contains("show the same files") && !$0.contains(/sqlite_wal.* another mount uses/)
          && !$0.contains(/stress-ng-xattr.* limit=extended attributes/)
      }
      guard end.status == 0, errors.isEmpty else { throw TestError("the mount of \(path): \(end)") }
      return result
    } catch {
      print("The mount of \(path) said:\n\(program.errors.suffix(4_000))")
      program.killAll()
      // Unmount before the folder is removed, even if programs still use it.
      umount2(folder, Int32(MNT_DETACH))
      throw error
    }
  }
}

/// The scripts in `Tests/System/MountJobs`, which run real programs in mounted folders.
package struct MountJobs: Sendable {
  private let script: String

  package static let oneFolder = MountJobs("one-folder")
  package static let twoFolders = MountJobs("two-folders")
  /// The same, for one file in both.
  package static let oneFile = MountJobs("one-file")
  /// For folders with the users of the machine.
  package static let localUsers = MountJobs("local-users")

  private init(_ name: String) { self.script = Installed.path("Tests/System/MountJobs/\(name)") }

  /// The jobs that the environment selects by `MOUNT_JOBS`; none if the script fails.
  package var names: [String] {
    guard let list = try? Program(self.script, ["--list"]) else { return [] }
    while list.isRunning { usleep(1_000) }
    return String(decoding: list.output, as: UTF8.self).split(separator: "\n").map(String.init)
  }

  /// Runs a job until it ends. Status 0 means that all went well.
  package func run(_ job: String, in folders: String...) async throws -> Program.End {
    // Some jobs of `make test-mount` use ten thousand files.
    try await Program(self.script, folders + [job]).end(within: .seconds(840))
  }
}
