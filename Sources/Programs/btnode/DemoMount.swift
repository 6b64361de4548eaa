// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
internal import Foundation
internal import Mount
internal import Node
internal import Trust

/// A directory that the self-check mounts, for other programs to use.
struct DemoMount: Sendable {
  /// The path in the domain that is mounted.
  let domainPath: String
  /// The mount point; must not exist.
  let mountPoint: String
  /// The file for errors.
  let log: String
  /// The timeout for each operation of the mount, and for all shell commands together.
  let operationTimeout: Duration

  /// Runs shell commands while the directory is mounted.
  ///
  /// - Parameter client: serves the folder.
  /// - Returns: the reason why this machine cannot mount anything; nil if the commands have run.
  func run(_ lines: String, _ client: Client) async throws -> String? {
    try FileManager.default.createDirectory(atPath: self.mountPoint, withIntermediateDirectories: false)
    _ = FileManager.default.createFile(atPath: self.log, contents: nil)
    do {
      return try await self.runMountedOrExplain(lines, client)
    } catch {
      // Remove the mount after any error, including an interruption of the self-check.
      try? await FUSEMount.unmount(self.mountPoint, ofType: DomainMount.type, .byForce)
      throw error
    }
  }

  private func runMountedOrExplain(_ lines: String, _ client: Client) async throws -> String? {
    let mount = DomainMount(try TreePath(parsing: self.domainPath), at: self.mountPoint, timeout: self.operationTimeout)
    let (states, state) = AsyncStream.makeStream(of: Void.self)
    return try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        defer { state.finish() }
        try await client.onEventLoop { try await mount.run(client, note: self.appendToLog) { state.yield() } }
      }
      guard await states.first(where: { true }) != nil else {
        do {
          try await group.waitForAll()
        } catch let error as FUSEMountError {
          return "\(error)"
        }
        throw DemoFailure("the mount ended before it was ready")
      }
      // If a command fails, the task group is cancelled, which ends the mount.
      try await self.runShell(lines)
      try await FUSEMount.unmount(self.mountPoint, ofType: DomainMount.type)
      try await group.waitForAll()
      return nil
    }
  }

  private func runShell(_ lines: String) async throws {
    let environment = ProcessInfo.processInfo.environment.map { "\($0.key)=\($0.value)" }
    let shell = try NodeChildProcess("/bin/sh", ["-ec", lines], environment: environment, log: self.log)
    guard try await shell.end(within: self.operationTimeout) == .exited(0) else {
      throw DemoFailure("this failed in \(self.mountPoint): \(lines)")
    }
  }

  private func appendToLog(_ line: String) {
    guard let file = FileHandle(forWritingAtPath: self.log) else { return }
    _ = try? file.seekToEnd()
    try? file.write(contentsOf: Data("\(line)\n".utf8))
  }
}
