// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A temporary directory, which is removed with its contents when this object is released.
package final class Scratch: Sendable {
  package let path: String

  package init() throws {
    var template = Array("\(FileManager.default.temporaryDirectory.path)/blocktree-test.XXXXXX".utf8CString)
    try #require(mkdtemp(&template) != nil)
    self.path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  deinit { try? FileManager.default.removeItem(atPath: self.path) }

  /// Fails if files are left in the directory, or processes with its path in their command lines.
  package func expectNothingLeft() throws {
    #expect(try FileManager.default.contentsOfDirectory(atPath: self.path) == [])
    let processes = try FileManager.default.contentsOfDirectory(atPath: "/proc").filter { Int($0) != nil }
    let left = processes.filter { id in
      // A process that has ended in the meantime has no command line.
      let line = FileManager.default.contents(atPath: "/proc/\(id)/cmdline") ?? Data()
      return String(decoding: line, as: UTF8.self).contains(self.path)
    }
    #expect(left == [])
  }
}
