// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc
internal import NIOPosix
internal import Node

/// A folder that `btrpc mount` or sshfs serves in a process of its own.
struct BenchMount: Sendable {
  private let process: NodeChildProcess
  private let mountPoint: String
  private let log: String
  /// The exit statuses that mean a normal end after SIGTERM.
  private let normalEnds: [NodeChildProcess.End]

  private static let processTimeout = Duration.seconds(60)

  /// Mounts a directory of the domain. Returns when the mount is ready.
  init(
    _ path: String, at folder: String, _ options: [String], profile: String, tool: String, log: String
  ) async throws {
    self.mountPoint = folder
    self.log = log
    self.normalEnds = [.exited(0)]
    self.process = try ExternalProgram.start(
      tool, ["mount", "--foreground", "--profile", profile] + options + [path, folder], log: log)
    guard try await self.process.line(within: Self.processTimeout) != nil else {
      self.forceUnmount()
      throw BenchFailure("\(path) cannot be mounted\(ExternalProgram.tail(of: log))")
    }
  }

  /// Mounts a folder of this machine with the default options of sshfs. Returns when the mount is ready.
  ///
  /// - Parameter path: an absolute path.
  init(_ path: String, servedBy server: SSHServer, at folder: String, log: String) async throws {
    let disk = try await Self.device(of: folder)
    self.mountPoint = folder
    self.log = log
    // sshfs reports a signal as a failure.
    self.normalEnds = [.exited(0), .exited(1)]
    self.process = try ExternalProgram.start(
      "sshfs", ["-f", "-F", server.clientConfigurationPath, "\(SSHServer.host):\(path)", folder], log: log)
    let deadline = ContinuousClock.now + Self.processTimeout
    do {
      // sshfs prints nothing when it is ready.
      while try await Self.device(of: folder) ?? disk == disk {
        guard self.process.pollEnd() == nil, ContinuousClock.now < deadline else {
          throw BenchFailure("sshfs cannot mount \(path)\(ExternalProgram.tail(of: log))")
        }
        try await Task.sleep(for: .milliseconds(20))
      }
    } catch {
      self.forceUnmount()
      throw error
    }
  }

  /// The number of the filesystem that has the folder; nil if `stat` fails.
  private static func device(of folder: String) async throws -> UInt64? {
    try await NIOThreadPool.singleton.runIfActive {
      ((try? FileManager.default.attributesOfItem(atPath: folder))?[.systemNumber] as? NSNumber)?.uint64Value
    }
  }

  var pid: Int32 { self.process.pid }

  /// Unmounts the folder normally.
  func unmount() async throws {
    self.process.signal(SIGTERM)
    guard let end = try await self.process.end(within: Self.processTimeout), self.normalEnds.contains(end) else {
      throw BenchFailure("the mount did not end\(ExternalProgram.tail(of: self.log))")
    }
  }

  /// Unmounts the folder in any case, even if it is in use.
  func forceUnmount() {
    self.process.signal(SIGKILL)
    umount2(self.mountPoint, Int32(MNT_DETACH))
  }
}
