// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing
import Trust

@Suite("Files that people save")
struct SavedTextTests {
  @Test("Line ends and byte order marks of Windows are removed, also from joined files")
  func windows() throws {
    for encoding: String.Encoding in [.utf8, .utf16LittleEndian, .utf16BigEndian, .utf32LittleEndian, .utf32BigEndian] {
      let bytes = Array(try #require("\u{feff}上é\r\n\r\n\u{feff}two\r\n".data(using: encoding)))
      #expect(SavedText.decoded(bytes) == "上é\n\ntwo\n")
      // In UTF-16, one byte of the first letter is that of a line feed.
      let line = try #require(bytes.indices.map { Array(bytes[...$0]) }.first(where: SavedText.endsLine))
      #expect(SavedText.decoded(line) == "上é\n")
    }
  }

  @Test(
    "Spaces, inner characters and other encodings stay", arguments: [[], [0xe9, 10], Array(" a\u{feff} \n".utf8)])
  func unchanged(bytes: [UInt8]) { #expect(SavedText.normalized(bytes) == bytes) }
}
