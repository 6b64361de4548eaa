// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@testable import Mount

@Suite("The log of a mount")
struct MountLogTests {
  @Test("Each folder has its own log file, with a valid name")
  func names() {
    #expect(MountLog.fileName(forMountAt: "/srv/photos") == "mount-srv-photos.log")
    let long = String(repeating: "/directory", count: 40)
    let folders = ["/", "/srv/a/b", "/srv/a-b", "/srv/a%2Db", "/srv-a/b", "/a/\u{301}b", "/x\(long)", "/y\(long)"]
    let names = folders.map { Array(MountLog.fileName(forMountAt: $0).utf8) }
    #expect(Set(names).count == folders.count)
    // Leave room for the ending of the previous file.
    #expect(names.allSatisfy { $0.count <= 253 && !$0.contains(UInt8(ascii: "/")) })
  }

  @Test("A redirected descriptor leads to the new log file after a rotation")
  func redirection() throws {
    let scratch = try Scratch()
    let files = FileManager.default
    #expect(
      files.createFile(atPath: scratch.path + "/log", contents: Data(repeating: 10, count: MountLimits.logByteCountMax))
    )
    #expect(files.createFile(atPath: scratch.path + "/errors", contents: nil))
    let errors = try #require(FileHandle(forWritingAtPath: scratch.path + "/errors"))
    let log = try MountLog(path: scratch.path + "/log")
    log.redirect(errors.fileDescriptor)
    log.write("one")
    try errors.write(contentsOf: Data("crash\n".utf8))
    let text = String(decoding: try #require(files.contents(atPath: scratch.path + "/log")), as: UTF8.self)
    #expect(text.hasSuffix(" one\ncrash\n"))
  }

  @Test("A new log file is created in the original directory, even if its path leads elsewhere now")
  func change() throws {
    let scratch = try Scratch()
    let files = FileManager.default
    try files.createDirectory(atPath: scratch.path + "/a", withIntermediateDirectories: false)
    let full = Data(repeating: 10, count: MountLimits.logByteCountMax)
    #expect(files.createFile(atPath: scratch.path + "/a/log", contents: full))
    let log = try MountLog(path: scratch.path + "/a/log")
    // Like mounting another filesystem over the directory.
    try files.moveItem(atPath: scratch.path + "/a", toPath: scratch.path + "/b")
    try files.createDirectory(atPath: scratch.path + "/a", withIntermediateDirectories: false)
    log.write("one\ntwo")
    #expect(try files.contentsOfDirectory(atPath: scratch.path + "/a").isEmpty)
    #expect(files.contents(atPath: scratch.path + "/b/log.1") == full)
    let text = String(decoding: try #require(files.contents(atPath: scratch.path + "/b/log")), as: UTF8.self)
    #expect(text.hasSuffix(" one\\u{a}two\n"))
  }
}
