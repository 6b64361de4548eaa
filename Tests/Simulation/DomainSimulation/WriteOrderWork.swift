// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Glibc

/// A program in a mount overwrites bytes that it has just written. The mount sends several writes at a time, and the
/// file must still have the content that it would have on a local disk.
struct WriteOrderWork: Sendable {
  private struct Write {
    let offset: Int
    let bytes: [UInt8]
  }

  private let people: [Person]
  private let transcript: Transcript
  private let values: Counter
  private let random = WorldRandom()

  private static let directory = "/overwritten"
  private static let firstContent: [UInt8] = [255]
  private static let smallSizes = 60...400
  /// Too large for the client's shared stream. Such a write takes another connection, so later ones can overtake it.
  private static let largeSizes = 132_000...140_000

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    (self.people, self.transcript, self.values) = (people, transcript, values)
  }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o755) }

  func performAny() async throws {
    let writer = self.random.element(of: self.people.filter { $0.folder != nil })
    guard let folder = writer.folder else { return }
    let owner = Person.first(.owner, among: self.people).client
    // A failed write can take effect later, so each file is used once.
    let file = TreeModel.FilePath(directory: Self.directory, name: "\(self.values.next())")
    let (path, writes) = (file.description, self.anyWrites())
    let text = "write " + writes.map { "\($0.bytes.count) bytes at \($0.offset)" }.joined(separator: ", ")
    try await self.transcript.attempt(text, on: path, by: writer) {
      try await owner.writeBytes(Self.firstContent, to: path, mode: 0o666)
      try await folder.withFile(file, O_WRONLY) { opening in
        for write in writes {
          try await opening.write(write.bytes, at: UInt64(write.offset))
          if self.random.chance(30) { await WorldTime.pass(.microseconds(self.random.number(1...100))) }
        }
        try await opening.sync(dataOnly: self.random.chance(50))
      }
      self.check(try await owner.readBytes(path).bytes, of: path, after: writes)
      try await owner.remove(path)
    }
  }

  /// The bytes of each write are its number, counted from 1.
  private func anyWrites() -> [Write] {
    let count = self.random.number(2...4)
    let large = self.random.chance(75) ? self.random.number(1...(count - 1)) : nil
    var offset = 200
    return (1...count).map { number in
      // The mount merges a write with the previous one, unless it begins before that one or leaves a gap.
      offset += self.random.chance(80) ? -self.random.number(1...50) : self.random.number(0...500)
      let size = self.random.number(number == large ? Self.largeSizes : Self.smallSizes)
      return Write(offset: offset, bytes: [UInt8](repeating: UInt8(number), count: size))
    }
  }

  private func check(_ content: [UInt8], of path: String, after writes: [Write]) {
    var expected = Self.firstContent
    for write in writes {
      let end = write.offset + write.bytes.count
      expected += [UInt8](repeating: 0, count: max(end - expected.count, 0))
      expected.replaceSubrange(write.offset..<end, with: write.bytes)
    }
    guard content != expected else { return }
    guard let offset = zip(content, expected).enumerated().first(where: { $1.0 != $1.1 })?.offset else {
      return self.transcript.report("\(path) has \(content.count) bytes, not \(expected.count)", on: path)
    }
    self.transcript.report(
      "the byte at offset \(offset) of \(path) is from write \(content[offset]), not from write \(expected[offset])",
      on: path)
  }
}
