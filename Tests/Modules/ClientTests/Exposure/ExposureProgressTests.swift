// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("The progress of exposing a server")
struct ExposureProgressTests {
  private var progress: ExposureProgress = ExposureProgress()

  init() { for process in ["/a", "/b"] { self.progress.add(process) } }

  @Test("The server is ready when each process was tried, even if one refuses")
  mutating func ready() throws {
    #expect(try self.progress.set(.serving, at: "/a").isEmpty)
    let events = try self.fail("/b", .permissionDenied)
    let isReady = if case .ready(["/a"], 2)? = events.last { true } else { false }
    #expect(isReady)
    #expect(try self.fail("/b", .unimplemented).isEmpty)
    #expect(try self.fail("/a", .unimplemented).count == 1)
    #expect(try self.fail("/a", .permissionDenied).isEmpty)
  }

  @Test("It gives up when all processes refuse", arguments: [BlocktreeError.Code.unimplemented, .permissionDenied])
  mutating func refused(code: BlocktreeError.Code) throws {
    _ = try self.fail("/a", code)
    #expect(throws: BlocktreeError.self) { try self.fail("/b", code) }
  }

  @Test("At its start it waits for a domain that is down, and says so once, but gives up after a refusal")
  mutating func search() throws {
    var starting = ExposureProgress()
    #expect(try starting.searchFailed(BlocktreeError(code: .unavailable, message: "")).count == 1)
    #expect(try starting.searchFailed(BlocktreeError(code: .deadlineExceeded, message: "")).isEmpty)
    for error in [
      BlocktreeError(code: .unauthenticated, message: ""), BlocktreeError(code: .notFound, message: ""),
      BlocktreeError(code: .unavailable, reason: .peerNotTrusted, message: ""),
    ] {
      #expect(throws: BlocktreeError.self) { try starting.searchFailed(error) }
      #expect(try self.progress.searchFailed(error).isEmpty)
    }
  }

  private mutating func fail(_ process: String, _ code: BlocktreeError.Code) throws -> [ServerExposure.Event] {
    try self.progress.set(.failed(BlocktreeError(code: code, message: "")), at: process)
  }
}
