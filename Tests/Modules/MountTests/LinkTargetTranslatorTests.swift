// SPDX-License-Identifier: Apache-2.0

import Mount
import Testing
import Trust

@Suite("Targets of symbolic links")
struct LinkTargetTranslatorTests {
  /// The mounted directory, the mount point, and the target of a link as text in the domain and on this machine.
  @Test(
    "A link leads to the same file in the domain and on this machine",
    arguments: [
      ("/", "/mnt", "/", "/mnt"), ("/", "/mnt", "/a/b", "/mnt/a/b"), ("/", "/", "/a", "/a"), ("/p", "/", "/p", "/"),
      ("/p", "/", "/p/a", "/a"), ("/p", "/mnt/x", "/p", "/mnt/x"), ("/p", "/mnt/x", "/p/a", "/mnt/x/a"),
      ("/p", "/mnt/x", "/pa", "bt:///pa"), ("/p", "/mnt/x", "file:///mnt", "/mnt"),
      ("/p", "/mnt/x", "file:///mnt/xa", "/mnt/xa"), ("/", "/mnt", "../a//b/.", "../a//b/."), ("/", "/mnt", "a", "a"),
    ])
  func pairs(root: String, folder: String, stored: String, local: String) throws {
    let links = LinkTargetTranslator(root: try TreePath(parsing: root), folder: Array(folder.utf8))
    #expect(String(decoding: links.localTarget(stored), as: UTF8.self) == local)
    #expect(links.domainTarget(Array(local.utf8)) == stored)
  }

  @Test("A target can contain any bytes")
  func bytes() throws {
    let links = LinkTargetTranslator(root: .root, folder: Array("/m".utf8) + [0xE9])
    let target: [UInt8] = Array("/m".utf8) + [0xE9] + Array("/a".utf8) + [0xFF]
    #expect(links.domainTarget(target) == "/a\u{EFFF}")
    #expect(links.localTarget("/a\u{EFFF}") == target)
  }
}
