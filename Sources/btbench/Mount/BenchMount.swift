// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Node

/// A directory that `btrpc mount` serves in a process of its own.
struct BenchMount: Sendable {
  private let process: NodeChildProcess
  private let mountPoint: String
  private let log: String

  private static let processTimeout = Duration.seconds(60)

  /// Returns when the mount is ready.
  init(
    _ path: String, at folder: String, _ options: [String], profile: String, tool: String, log: String
  ) async throws {
    self.mountPoint = folder
    self.log = log
    self.process = try ExternalProgram.start(
      tool, ["mount", "--foreground", "--profile", profile] + options + [path, folder], log: log)
    guard try await self.process.line(within: Self.processTimeout) != nil else {
      self.forceUnmount()
      throw BenchFailure("\(path) cannot be mounted\(ExternalProgram.tail(of: log))")
    }
  }

  var pid: Int32 { self.process.pid }

  /// Unmounts the directory normally.
  func unmount() async throws {
    self.process.signal(SIGINT)
    guard try await self.process.end(within: Self.processTimeout) == .exited(0) else {
      throw BenchFailure("the mount did not end\(ExternalProgram.tail(of: self.log))")
    }
  }

  /// Unmounts the directory in any case, even if it is in use.
  func forceUnmount() {
    self.process.signal(SIGKILL)
    umount2(self.mountPoint, Int32(MNT_DETACH))
  }
}
