// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import SwiftProtobuf
import TestDomains
import Testing
import Trust

@testable import BlocktreeClient

@Suite("Requests for files by id")
struct FileReferenceTests {
  private static let directory = FileID(generation: 1, inode: 7)

  private static func place(_ text: String, _ name: String? = nil, isLost: Bool = false) throws -> PathAndFileID {
    PathAndFileID(path(text), .init(self.directory, name: try name.map { try PathComponent($0) }), isLost: isLost)
  }

  @Test("A request also has the path, unless the path is known to be wrong")
  func paths() throws {
    var request = Blocktree_V1_StatRequest.with { $0.path = "/a/b" }
    request.setFileReference(try Self.place("/a/b", "b"))
    #expect(request.path == "/a/b" && request.known.name == "b" && request.known.fileID.inode == 7)
    #expect(request.known.path.isEmpty && request.routingPath == "/a/b")
    request.setFileReference(try Self.place("/a", "b", isLost: true))
    #expect(request.path.isEmpty && request.known.path == "/a" && request.routingPath == "/a/b")
    request = .with { $0.path = "/c" }
    request.setFileReference(PathAndFileID(path("/c")))
    #expect(request.path == "/c" && !request.hasKnown)
  }

  @Test("A file found through a link keeps its id, unless the last name itself was a link")
  func links() throws {
    var request = Blocktree_V1_StatRequest()
    request.setFileReference(try Self.place("/link/b", "b"))
    request.updatePath(to: path("/a/b"))
    #expect(request.path == "/a/b" && request.hasKnown)
    request.updatePath(to: path("/target"))
    #expect(request.path == "/target" && !request.hasKnown)
    request.setFileReference(try Self.place("/link/b"))
    request.updatePath(to: path("/target"))
    #expect(request.path == "/target" && request.hasKnown)
  }

  @Test("A request can name each of two files by id")
  func two() throws {
    var request = Blocktree_V1_RenameRequest.with { ($0.from, $0.to) = ("/a/b", "/c") }
    request.setFileReferences([try Self.place("/a", "b", isLost: true), PathAndFileID(path("/c"))])
    #expect(request.from.isEmpty && request.knownFrom.name == "b")
    #expect(request.to == "/c" && !request.hasKnownTo)
    #expect(request.routingPaths.first == "/a/b" && request.routingPaths.second == "/c")
    request.updatePaths(to: PathPair(path("/x/b"), path("/x/c")))
    #expect(request.from.isEmpty && request.to == "/x/c" && request.hasKnownFrom)
  }
}
