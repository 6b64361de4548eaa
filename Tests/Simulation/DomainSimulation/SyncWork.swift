// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Glibc

/// Programs in one mount that have the same file open. After `fsync` through any opening, another person reads the
/// writes through all openings. With `O_SYNC` or `O_DSYNC`, that person reads them without `fsync`.
struct SyncWork: Sendable {
  private let people: [Person]
  private let transcript: Transcript
  private let values: Counter
  /// Each write has its own part of the file, so that a failed write cannot overwrite a later one.
  private let slots = Counter()
  private let random = WorldRandom()

  private static let file = TreeModel.FilePath(directory: "/synced", name: "file")
  private static let path = Self.file.description

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    (self.people, self.transcript, self.values) = (people, transcript, values)
  }

  static func prepare(_ owner: Client) async throws {
    try await owner.makeDirectory(self.file.directory, mode: 0o755)
    try await owner.writeBytes([1], to: self.path, mode: 0o666)
  }

  func performAny() async throws {
    let writer = self.random.element(of: self.people.filter { $0.folder != nil })
    let reader = self.random.element(of: self.people.filter { $0.folder == nil && $0.role != writer.role })
    guard let folder = writer.folder else { return }
    let flags = self.random.element(of: [O_RDONLY, O_RDWR])
    let syncFlag = self.random.chance(30) ? self.random.element(of: [O_SYNC, O_DSYNC]) : 0
    let text = syncFlag == 0 ? "write and sync through two openings" : "write through synchronous openings"
    try await self.transcript.attempt(text, on: Self.path, by: writer) {
      // Opening and closing also store pending writes, so both happen outside of the checked steps.
      try await folder.withFile(Self.file, O_WRONLY | syncFlag) { first in
        try await folder.withFile(Self.file, flags | syncFlag) { second in
          let writable = flags == O_RDONLY ? [first] : [first, second]
          var writes: [(offset: Int, bytes: [UInt8])] = []
          for _ in 0..<self.random.number(1...2) {
            let bytes = withUnsafeBytes(of: self.values.next()) { Array($0) }
            let offset = Int(self.slots.next()) * bytes.count
            try await self.random.element(of: writable).write(bytes, at: UInt64(offset))
            writes.append((offset, bytes))
          }
          if syncFlag == 0 {
            try await (self.random.chance(75) ? second : first).sync(dataOnly: self.random.chance(50))
          }
          try await self.expect(writes, of: writer, readBy: reader)
        }
      }
    }
  }

  private func expect(_ writes: [(offset: Int, bytes: [UInt8])], of writer: Person, readBy reader: Person) async throws
  {
    try await self.transcript.attempt("read \(Self.path)", on: Self.path, by: reader) {
      let content = try await reader.client.readBytes(Self.path).bytes
      for (offset, bytes) in writes where !content.dropFirst(offset).starts(with: bytes) {
        self.transcript.report(
          "\(reader.name) does not see the bytes that \(writer.name) has synced at offset \(offset) of \(Self.path)",
          on: Self.path)
      }
    }
  }
}
