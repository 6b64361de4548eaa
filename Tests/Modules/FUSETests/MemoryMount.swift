// SPDX-License-Identifier: Apache-2.0

import FUSE
import Foundation
import NIOPosix
import TestSupport
import Testing

/// A mounted filesystem in memory. This process must not use it itself: the kernel does not let a program end while it
/// waits for its own answer.
struct MemoryMount {
  static let type = "blocktree-test"

  let path: String
  let filesystem: MemoryFilesystem
  let device: FUSEDevice
  let session: Task<Void, any Error>

  /// Runs lines of bash in the mounted folder.
  func start(_ lines: String) throws -> Program {
    try Program("bash", ["-c", "cd '\(self.path)' || exit\n\(lines)"], environment: ["LC_ALL": "C.UTF-8"])
  }

  @discardableResult
  func succeed(_ lines: String) async throws -> String {
    let end = try await self.start("set -euxo pipefail\n\(lines)").end()
    guard end.status == 0 else { throw TestError("\(end)") }
    return end.output
  }

  /// Mounts the filesystem, serves it until `body` returns, and unmounts it.
  static func with(
    _ limits: FUSERequestLimits = FUSERequestLimits(timeout: .seconds(300)), _ body: (MemoryMount) async throws -> Void
  ) async throws {
    let scratch = try Scratch()
    // Tables of mounts write these characters in another form.
    let path = "\(scratch.path)/a place, or \\two"
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    let options = FUSEMount.Options(source: "memory, \\all of it", type: Self.type)
    let filesystem = MemoryFilesystem()
    let device = try await FUSEMount.make(at: path, options)
    let session = Task {
      try await FUSESession(device, filesystem, limits: limits).run(on: MultiThreadedEventLoopGroup.singleton.next())
    }
    let result: Result<Void, any Error>
    do {
      result = .success(
        try await body(MemoryMount(path: path, filesystem: filesystem, device: device, session: session)))
    } catch {
      result = .failure(error)
    }
    if try FUSEMount.list(ofType: Self.type).contains(where: { $0.path == path }) {
      try await FUSEMount.unmount(path, ofType: Self.type, .byForce)
    }
    try await session.value
    try result.get()
  }
}
