// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SwiftProtobuf
import Testing

@testable import Filesystem

@Suite("The uploads that take turns")
struct PacedUploadTests {
  @Test("Complete writes, resumed uploads and writes in place take no turn")
  func exemptions() {
    #expect(Blocktree_V1_WriteRequest.with { $0.header.writeMode = .replace }.beginsLongUpload)
    #expect(Blocktree_V1_UploadRequest.with { $0.header.writeMode = .create }.beginsLongUpload)
    #expect(
      !Blocktree_V1_WriteRequest.with { ($0.header.writeMode, $0.totalByteCount) = (.replace, 0) }.beginsLongUpload)
    #expect(!Blocktree_V1_WriteRequest.with { $0.header.writeMode = .atOffset }.beginsLongUpload)
    let resumed = Blocktree_V1_UploadRequest.with { ($0.header.writeMode, $0.resumeToken) = (.create, Data([1])) }
    #expect(!resumed.beginsLongUpload)
  }
}
