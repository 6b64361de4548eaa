// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Synchronization
import Testing

@testable import BlocktreeClient
@testable import ClientFixtures

@Suite("The mode of uploaded files")
struct UploadedModeTests {
  /// A domain with one path, which leads to one of several files.
  private final class Files: FileOperations {
    struct State {
      /// By inode number.
      var files: [UInt64: Blocktree_V1_FileInfo] = [:]
      /// The inode number of the file at the path.
      var present: UInt64 = 0
    }

    let domain = String(repeating: "a", count: 52)
    let state = Mutex(State())

    /// Stores a file at the path, instead of the present one.
    @discardableResult
    func replace(by inode: UInt64, mode: UInt32) throws -> FileInfo {
      var file = MockCluster.info(MockCluster.File(inode: inode, bytes: []))
      file.mode = mode
      let new = file
      self.state.withLock { state in
        state.files = [inode: new]
        state.present = inode
      }
      return try FileInfo(new)
    }

    func mode(_ inode: UInt64) -> UInt32? { self.state.withLock { $0.files[inode]?.mode } }

    func perform(_ request: FileRequest) async throws -> FileResponse {
      let info = self.state.withLock { state -> Blocktree_V1_FileInfo? in
        func inode(_ request: some KnownFileMessage) -> UInt64 {
          request.hasKnown ? request.known.fileID.inode : state.present
        }
        switch request.call {
        case let call as Blocktree_V1_StatRequest: return state.files[inode(call)]
        case let call as Blocktree_V1_SetAttributesRequest:
          let file = inode(call)
          if call.hasMode { state.files[file]?.mode = call.mode }
          if call.hasGroup { state.files[file]?.group = call.group }
          return state.files[file]
        default: return nil
        }
      }
      guard let info else { throw BlocktreeError(code: .notFound, reason: .notFound, message: "It does not exist.") }
      return FileResponse(result: .info(info))
    }
  }

  private static func uploadedMode(_ mode: FileMode, _ files: Files) async throws -> UploadedMode {
    try await UploadedMode(mode, isKept: true, at: "/file", followsLink: true, files)
  }

  @Test("A readable file is closed before private content replaces it, and opened again if the upload fails")
  func failure() async throws {
    let files = Files()
    try files.replace(by: 1, mode: 0o644)
    let mode = try await Self.uploadedMode(0o600, files)
    #expect(files.mode(1) == 0o600)
    await mode.restoreFormerPermissions(at: "/file", files)
    #expect(files.mode(1) == 0o644)
  }

  @Test("After a failed upload, a file that another client has changed or stored stays as it is")
  func changed() async throws {
    let files = Files()
    try files.replace(by: 1, mode: 0o644)
    var mode = try await Self.uploadedMode(0o600, files)
    files.state.withLock { $0.files[1]?.mode = 0o400 }
    await mode.restoreFormerPermissions(at: "/file", files)
    #expect(files.mode(1) == 0o400)
    try files.replace(by: 1, mode: 0o644)
    mode = try await Self.uploadedMode(0o600, files)
    try files.replace(by: 2, mode: 0o600)
    await mode.restoreFormerPermissions(at: "/file", files)
    #expect(files.mode(2) == 0o600)
  }

  @Test("An uploaded file gets its mode, but not a file that has replaced it since")
  func replaced() async throws {
    let files = Files()
    try files.replace(by: 1, mode: 0o644)
    let mode = try await Self.uploadedMode(0o755, files)
    let own = try files.replace(by: 2, mode: 0o644)
    #expect(try await mode.complete(own, at: "/file", modified: nil, files).mode == 0o755)
    #expect(files.mode(2) == 0o755)
    let next = try files.replace(by: 3, mode: 0o644)
    try files.replace(by: 4, mode: 0o644)
    #expect(try await mode.complete(next, at: "/file", modified: nil, files) == next)
    #expect(files.mode(4) == 0o644)
  }
}
