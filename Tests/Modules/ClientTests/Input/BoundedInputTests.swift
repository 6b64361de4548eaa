// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Testing

@Suite("Input with a limit")
struct BoundedInputTests {
  @Test("Endless input is refused")
  func endless() throws {
    let zeros = try LocalFile.open("/dev/zero", O_RDONLY)
    defer { close(zeros) }
    #expect(try BoundedInput.readAll(zeros, limit: 100_000) == nil)
    #expect(throws: BlocktreeError.self) { try BoundedInput.readLine(zeros) }
  }

  @Test("Input up to the limit is read completely")
  func complete() throws {
    let pipe = Pipe()
    defer { try? pipe.fileHandleForReading.close() }
    try pipe.fileHandleForWriting.write(contentsOf: Data("code\r\n\nrest".utf8))
    try pipe.fileHandleForWriting.close()
    let input = pipe.fileHandleForReading.fileDescriptor
    for line in ["code", ""] { #expect(try BoundedInput.readLine(input) == line) }
    #expect(try BoundedInput.readAll(input, limit: 4) == Array("rest".utf8))
    #expect(try BoundedInput.readLine(input) == nil)
  }
}
