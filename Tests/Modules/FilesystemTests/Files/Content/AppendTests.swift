// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing

@testable import Filesystem

@Suite("Appending to a path")
struct AppendTests {
  @Test("Appending creates a missing file together with the data, although others remove it all the time")
  func missingFile() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let process = OpenFilesTests.Process(filesystem)
      let handler = WrittenAttributesTests.handler(process)
      let request = Blocktree_V1_WriteRequest.with {
        $0.header.path = "/log"
        $0.header.writeMode = .append
        $0.data = Data([7])
      }
      do {
        try await withThrowingTaskGroup { group in
          for _ in 0..<4 {
            group.addTask {
              for _ in 0..<25 {
                let info = try await handler.writeInOneMessage(request, Invocation(caller: InProcessDomain.owner))
                #expect(info.size > 0)
              }
            }
          }
          group.addTask {
            for _ in 0..<50 {
              do {
                let content = try await filesystem.get("/log")
                #expect(content != [])
                try await filesystem.remove("/log")
              } catch FilesystemError.notFound {
                continue
              }
            }
          }
          try await group.waitForAll()
        }
      } catch {
        await process.end()
        throw error
      }
      await process.end()
    }
  }
}
