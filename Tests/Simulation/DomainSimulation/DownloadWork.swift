// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A person reads a file that takes several messages. After the first one, the connection may break, and another person
/// may change the file. The read must return the version with which it began, or report the change.
struct DownloadWork: Sendable {
  private enum Change: String, CaseIterable { case replace, overwrite, truncate, remove }

  private let people: [Person]
  private let transcript: Transcript
  private let numbers: Counter
  private let hasFaults: Bool
  private let random = WorldRandom()

  private static let directory = "/downloads"
  /// Exceeds the 256 KiB that a simulated connection holds, so the end has not arrived with the first message.
  private static let size = 320_000
  /// A file has data only at its beginning and its end, because a hole costs little time.
  private static let markSize = 16
  private static let lastMarkOffset = Self.size - Self.markSize
  /// The errors for a version that no longer exists.
  private static let changeReasons: Set<BlocktreeError.Reason?> = [.conflict, .versionGone, .notFound]

  /// - Parameter hasFaults: whether this work may reset connections.
  init(_ people: [Person], _ transcript: Transcript, _ numbers: Counter, hasFaults: Bool) {
    (self.people, self.transcript, self.numbers, self.hasFaults) = (people, transcript, numbers, hasFaults)
  }

  static func prepare(_ owner: Client) async throws { try await owner.makeDirectory(self.directory, mode: 0o770) }

  func performAny(_ person: Person) async throws {
    let path = "\(Self.directory)/\(self.numbers.next())"
    let writer = Person.first(person.role == .owner ? .resident : .owner, among: self.people)
    let isCreated = try await self.transcript.attempt("create \(path)", on: path, by: writer) {
      try await Self.store(path, markedWith: 1, by: writer)
    }
    guard isCreated else { return }
    try await self.transcript.attempt("download \(path)", on: path, by: person) {
      let bytes = try await person.client.read(path) { try await self.receive($0, of: path, disturbedBy: writer) }
      guard let bytes else { return }
      var content = ExpectedContent()
      for offset in [0, Self.lastMarkOffset] { content.write(Self.mark(1), at: offset) }
      guard let mismatch = content.mismatch(of: bytes, in: 0..<Self.size) else { return }
      self.transcript.report("the download of \(path) is not the version with which it began: \(mismatch)", on: path)
    }
  }

  /// - Returns: nil if the read has reported a change that the writer may have made.
  private func receive(_ file: FileReader, of path: String, disturbedBy writer: Person) async throws -> [UInt8]? {
    var file = file
    var bytes = try await file.next() ?? []
    if self.hasFaults, self.random.chance(60) { await self.resetConnections() }
    let change = self.random.chance(75) ? self.random.element(of: Change.allCases) : nil
    if let change { try await self.perform(change, of: path, by: writer) }
    do {
      while let part = try await file.next() { bytes += part }
    } catch let error as BlocktreeError where change != nil && Self.changeReasons.contains(error.reason) {
      return nil
    }
    return bytes
  }

  private func perform(_ change: Change, of path: String, by writer: Person) async throws {
    try await self.transcript.attempt("\(change.rawValue) \(path)", on: path, by: writer) {
      switch change {
      case .replace: try await Self.store(path, markedWith: 2, by: writer)
      case .overwrite:
        try await writer.client.writeBytes(Self.mark(2), to: path, .at(offset: UInt64(Self.lastMarkOffset)))
      case .truncate: try await writer.client.truncate(path, to: UInt64(Self.lastMarkOffset))
      case .remove: try await writer.client.remove(path)
      }
    }
  }

  /// Resets all connections between people and members, because the one of the download is not known.
  private func resetConnections() async {
    let event = self.transcript.begin("reset connections during a download", by: "fault", on: nil)
    for address in (0..<SimulatedCluster.memberCount).flatMap(SimulatedCluster.addresses(of:)) {
      while NetworkLink(from: SimulatedCluster.directorAddress, to: address).reset() {}
    }
    self.transcript.end(event)
    // Let the writer notice the reset, because it cannot retry a streamed write.
    await WorldTime.pass(.milliseconds(1))
  }

  private static func mark(_ byte: UInt8) -> [UInt8] { [UInt8](repeating: byte, count: self.markSize) }

  private static func store(_ path: String, markedWith byte: UInt8, by person: Person) async throws {
    _ = try await person.client.writeCopy(to: path, mode: 0o660, modified: nil) { file in
      try await file.write(Self.mark(byte))
      try await file.writeHole(byteCount: UInt64(Self.lastMarkOffset - Self.markSize))
      try await file.write(Self.mark(byte))
    }
  }
}
