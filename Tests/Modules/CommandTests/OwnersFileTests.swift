// SPDX-License-Identifier: Apache-2.0

import Trees
import Testing
import Trust
import btrpc

@Suite("The file of owners")
struct OwnersFileTests {
  private func users(_ text: String) throws -> [String: UInt32] {
    let file = try OwnersFile(parsing: Array(text.utf8), "owners") { ["bob": 1_001, "eve": 1_002][$0] }
    return Dictionary(uniqueKeysWithValues: file.users.map { ($0.key.description, $0.value) })
  }

  @Test("Each line has a principal and a user")
  func lines() throws {
    #expect(try self.users("") == [:])
    #expect(try self.users("# people\r/bob bob\r/eve eve\r") == ["/bob": 1_001, "/eve": 1_002])
    let text = "# people\n/people/bob bob\r\n\n  /people/Eve Smith \t eve \n/site 33"
    #expect(try self.users(text) == ["/people/bob": 1_001, "/people/Eve Smith": 1_002, "/site": 33])
  }

  @Test("An invalid file is refused with the line number")
  func refused() {
    for line in ["/people/bob", "people/bob bob", "/people/bob who", "/a 4294967295", "/a -1", "/x 2", "/a//b 1"] {
      let error = #expect(throws: CommandFailure.self, "\(line)") { try self.users("/x 1\n\(line)\n") }
      #expect(error.map { ErrorText.line(for: $0) }?.hasPrefix("btrpc: owners, line 2: ") ?? false, "\(line)")
    }
  }
}
