// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FoundationEssentials

/// Uploads of several steps, and uploads that a client cannot simply send again after a lost answer.
struct UploadWork: Sendable {
  private let transcript: Transcript
  private let numbers: Counter
  private let random = WorldRandom()

  private static let directory = "/uploads"
  /// Needs two steps, because a step has at most 1 MiB.
  private static let longByteCount = 1_100_000
  private static let longByte: UInt8 = 0x4C

  init(_ transcript: Transcript, _ numbers: Counter) { (self.transcript, self.numbers) = (transcript, numbers) }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o770) }

  /// Stores a file that not even its owner may write afterwards.
  func storeReadOnlyFile(_ person: Person) async throws {
    let path = "\(Self.directory)/\(self.numbers.next())"
    try await self.transcript.attempt("store the read-only file \(path)", on: path, by: person) {
      try await person.client.writeBytes([1, 2, 3], to: path, mode: 0o444)
    }
  }

  /// Uploads a file of many pieces. It must be complete if it exists, and must exist after a success.
  func uploadManyPieces(_ person: Person) async throws {
    let path = "\(Self.directory)/\(self.numbers.next())"
    let bytes: [UInt8] = (1...self.random.number(9...14)).reduce(into: []) { bytes, number in
      bytes += String(repeating: "\(number % 10)", count: ProcessLimits.uploadPieceBytes + 1).utf8
    }
    // With a pause, faults often meet an unfinished upload. The client must resume such a stream from its buffer.
    let pause: Duration? = self.random.chance(50) ? self.random.duration(0...2_500) : nil
    let isStored = try await self.transcript.attempt("upload \(bytes.count) bytes to \(path)", on: path, by: person) {
      if let pause {
        try await person.client.write(to: path) { file in
          try await file.write(Array(bytes.prefix(bytes.count / 2)))
          try await Task.sleep(for: pause)
          try await file.write(Array(bytes.dropFirst(bytes.count / 2)))
        }
      } else {
        try await person.client.write(bytes, to: path)
      }
      self.transcript.noteLongUpload()
    }
    let permitted: Set<BlocktreeError.Reason> = isStored ? [] : [.notFound]
    try await self.transcript.attempt("read and remove \(path)", on: path, by: person, permitting: permitted) {
      if try await Data(person.client.readAll(path).bytes) != Data(bytes) {
        self.transcript.report("\(path) differs from its upload", on: path)
      }
      try await person.client.remove(path)
    }
  }

  /// Replaces a file while a long write changes it. The new file must not get any part of that write.
  func replaceDuringLongWrite(_ person: Person) async throws {
    let path = "\(Self.directory)/\(self.numbers.next())"
    let long = [UInt8](repeating: Self.longByte, count: Self.longByteCount)
    let isCreated = try await self.transcript.attempt("create \(path)", on: path, by: person) {
      try await person.client.writeBytes([1], to: path)
    }
    guard isCreated else { return }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        try await self.transcript.attempt("write \(long.count) bytes to \(path)", on: path, by: person) {
          do {
            try await person.client.write(long, to: path, .at(offset: 0))
          } catch let error as BlocktreeError {
            guard error.reason == .fileChanged else { throw error }
          }
        }
      }
      group.addTask {
        try await Task.sleep(for: .microseconds(self.random.number(0...10_000)))
        try await self.transcript.attempt("replace \(path)", on: path, by: person) {
          try await person.client.writeBytes([2], to: path)
        }
      }
      try await group.waitForAll()
    }
    try await self.transcript.attempt("read the beginning of \(path)", on: path, by: person) {
      let file = try await person.client.readBytes(path, count: 1)
      guard file.info.size > 1, file.bytes != [Self.longByte] else { return }
      self.transcript.report("\(path) has \(file.info.size) bytes, but the long write began in another file", on: path)
    }
    // Save memory, which contains the simulated disks.
    try await self.transcript.attempt("remove \(path)", on: path, by: person) { try await person.client.remove(path) }
  }
}
