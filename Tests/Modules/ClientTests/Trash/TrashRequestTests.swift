// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import SwiftProtobuf
import Testing

@testable import BlocktreeClient

@Suite("Requests that use the trash")
struct TrashRequestTests {
  /// Adds to a request what the client adds in a mounted directory.
  ///
  /// - Parameter hasSiblings: whether other folders show the same files.
  private func mounted<Call: FileCall>(_ call: Call, hasSiblings: Bool = false) -> Call {
    var call = call
    call.applyTrashRule(minimumAge: 3_600)
    if hasSiblings { call.requestTrashingWithoutRule(for: 60) }
    return call
  }

  @Test("Programs in mounted folders keep only old files; all files if other folders show them, too")
  func mountedFolders() {
    let removal = Blocktree_V1_RemoveRequest.with { $0.kind = .file }
    #expect(!self.mounted(removal).toTrash && self.mounted(removal).minimumAgeSeconds == 3_600)
    let sibling = self.mounted(removal, hasSiblings: true)
    #expect(sibling.toTrash && sibling.keptSeconds == 60 && sibling.minimumAgeSeconds == 0)
    let directory = Blocktree_V1_RemoveRequest.with { $0.kind = .directory }
    let emptyDirectory = self.mounted(directory, hasSiblings: true)
    #expect(emptyDirectory.toTrash && emptyDirectory.keptSeconds == 0 && emptyDirectory.minimumAgeSeconds == 0)
    #expect(!self.mounted(directory).toTrash && self.mounted(directory).minimumAgeSeconds == 3_600)

    let rename = self.mounted(Blocktree_V1_RenameRequest())
    #expect(!rename.permanent && rename.minimumAgeSeconds == 3_600 && rename.keptSeconds == 0)
    let replacing = self.mounted(Blocktree_V1_RenameRequest(), hasSiblings: true)
    #expect(!replacing.permanent && replacing.minimumAgeSeconds == 0 && replacing.keptSeconds == 60)

    let emptied = self.mounted(Blocktree_V1_TruncateRequest())
    #expect(!emptied.permanent && emptied.minimumAgeSeconds == 3_600)
    let shortened = Blocktree_V1_TruncateRequest.with { $0.size = 5 }
    #expect(self.mounted(shortened) == shortened)
  }

  @Test("No request is both permanent and asks for the trash")
  func noContradictions() {
    func permanent<Call: FileCall>(_ call: Call) -> Call {
      var call = call
      call.skipTrash()
      return self.mounted(call, hasSiblings: true)
    }
    let removal = permanent(Blocktree_V1_RemoveRequest.with { $0.kind = .file })
    #expect(removal.permanent && !removal.toTrash && removal.keptSeconds == 0)
    let rename = permanent(Blocktree_V1_RenameRequest())
    #expect(rename.permanent && rename.keptSeconds == 0)
    let write = permanent(Blocktree_V1_WriteRequest())
    #expect(write.header.permanent && write.header.keptSeconds == 0)

    #expect(!permanent(Blocktree_V1_RemoveRequest.with { $0.toTrash = true }).permanent)
    #expect(!permanent(Blocktree_V1_RenameRequest.with { $0.replacesContents = true }).permanent)
    #expect(!permanent(Blocktree_V1_WriteRequest.with { $0.header.keptSeconds = 1 }).header.permanent)
  }
}
