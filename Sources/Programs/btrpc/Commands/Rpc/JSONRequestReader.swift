// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import JSONSyntax
internal import Trees

/// The requests of one call, as JSON: all of the argument or of standard input, or its values one by one.
actor JSONRequestReader {
  private let isStream: Bool
  let readsInput: Bool
  private var buffer: [UInt8] = []
  private var splitter: JSONSplitter = JSONSplitter()
  private var isInputAtEnd = false

  /// The maximum size of a request.
  private static let byteCountMax = 16 << 20

  init(_ argument: String, isStream: Bool) {
    self.isStream = isStream
    self.readsInput = argument == "-"
    if !self.readsInput { (self.buffer, self.isInputAtEnd) = (Array(argument.utf8), true) }
  }

  func next() async throws -> String? {
    while true {
      if self.isStream, let end = self.splitter.end(ofValueIn: self.buffer) {
        let line = String(decoding: self.buffer[..<end], as: UTF8.self)
        self.buffer.removeSubrange(..<end)
        if line.contains(where: { !$0.isWhitespace }) { return line }
        continue
      }
      if self.isInputAtEnd {
        defer { self.buffer = [] }
        return self.buffer.contains { $0 > 0x20 } ? String(decoding: self.buffer, as: UTF8.self) : nil
      }
      let bytes = try await Self.readInput()
      self.buffer.append(contentsOf: bytes)
      self.isInputAtEnd = bytes.isEmpty
      guard self.buffer.count <= Self.byteCountMax else { throw CommandFailure("a request is larger than 16 MiB") }
    }
  }

  /// Abandons the read on cancellation, so that a call that has ended does not wait for more input.
  private static func readInput() async throws -> [UInt8] {
    let (results, continuation) = AsyncThrowingStream.makeStream(of: [UInt8].self)
    Task {
      do {
        continuation.yield(try await LocalFile.onThread { Array(try LocalFile.read(0, count: 64 << 10)) })
      } catch {
        continuation.finish(throwing: error)
      }
    }
    for try await bytes in results { return bytes }
    throw CancellationError()
  }
}
