// SPDX-License-Identifier: Apache-2.0

import Foundation
import Mount
import Testing
import Trust

@Suite("A program that uses the same files through two folders")
struct SelfReplacementCheckTests {
  @Test("Moving a file onto itself is refused")
  func moved() throws {
    let file = try TreePath(parsing: "/photos/a")
    for words in [
      ["tree/photos/a", "photos"], ["-f", "/home/ann/tree/./photos/a", "photos/"], ["tree/photos/a", "photos/a"],
      ["-t", "photos", "tree/photos/b", "tree/photos/a"], ["--target-directory=photos", "tree/photos/a"],
    ] {
      let source = SelfReplacementCheck(ProcessArguments(words, in: "/home/ann"), try self.folders)
      #expect(source.isMovedOntoItself(file), "\(words)")
    }
  }

  @Test("Names that begin with a combining accent are recognized, too")
  func accents() throws {
    let words = ["tree/photos/./\u{301}a", "photos"]
    let source = SelfReplacementCheck(ProcessArguments(words, in: "/home/ann"), try self.folders)
    #expect(source.isMovedOntoItself(try TreePath(parsing: "/photos/\u{301}a")))
  }

  @Test("Other operations are allowed")
  func others() throws {
    let file = try TreePath(parsing: "/photos/a")
    for words in [
      // Removes both files, one after the other.
      ["photos/a", "tree/photos/a"], ["photos/a"], ["tree/photos/b", "photos"], ["tree", "photos"], [],
      ["photos/a", "photos/b"], ["tree/photos/a", "tree/other"], ["/home/ann/photosets/a", "photos"],
    ] {
      let source = SelfReplacementCheck(ProcessArguments(words, in: "/home/ann"), try self.folders)
      #expect(!source.isMovedOntoItself(file), "\(words)")
    }
  }

  @Test("The program is recognized by its open files in the other folder")
  func copied() throws {
    let directory = FileManager.default.temporaryDirectory.resolvingSymlinksInPath().path
    let path = "\(directory)/a-\(UUID())"
    let file = open(path, O_CREAT | O_EXCL | O_RDWR, 0o600)
    try #require(file >= 0)
    defer {
      unlink(path)
      close(file)
    }
    var status = stat()
    #expect(fstat(file, &status) == 0)
    let inode = UInt64(status.st_ino)
    let program = OpenFilesOfProcess(of: UInt32(getpid()))
    func folders(isOwn: Bool) throws -> [SiblingMounts.Folder] {
      [.init(path: directory, root: try TreePath(parsing: "/photos"), isOwn: isOwn)]
    }
    // Another name of the same file counts, too.
    for name in ["/photos/a", "/linked"] {
      #expect(
        try program.hasOpenThroughSibling(TreePath(parsing: name), inode: inode, besideOwn: folders(isOwn: false)))
    }
    #expect(
      try !program.hasOpenThroughSibling(
        TreePath(parsing: "/photos/b"), inode: .max, besideOwn: folders(isOwn: false)))
    #expect(
      try !program.hasOpenThroughSibling(TreePath(parsing: "/photos/a"), inode: inode, besideOwn: folders(isOwn: true)))
  }

  /// The program's requests come through the folder `photos`.
  private var folders: [SiblingMounts.Folder] {
    get throws {
      [
        .init(path: "/home/ann/tree", root: .root, isOwn: false),
        .init(path: "/home/ann/photos", root: try TreePath(parsing: "/photos"), isOwn: true),
        .init(path: "/home/ann/tree/bound", root: try TreePath(parsing: "/photos"), isOwn: true),
      ]
    }
  }
}
