// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc cat`
struct Cat: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "cat",
    abstract: "Print files to standard output.",
    discussion: """
      EXAMPLES:
        btrpc cat /home/ann/notes.txt
        btrpc cat --offset 1M --count 4096 /disk.img | xxd
        btrpc cat --sealed /projects/x/notes.txt

      --sealed needs the key of the file or of a directory above it.

      See docs/sharing.md#give-a-user-the-key.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(help: "Begin at this byte, such as 4096 or 1M.", transform: { try SizeArgument.parse($0) })
  var offset: UInt64 = 0

  @Option(help: "Print at most this many bytes.", transform: { try SizeArgument.parse($0) })
  var count: UInt64?

  @Flag(name: .customLong("sealed"), help: "Decrypt on this machine, with your own key.")
  var decryptsLocally = false

  @Argument(help: "Files, one after the other.", completion: RemotePath.completion, transform: RemotePath.parse)
  var paths: [RemotePath]

  func run(_ client: Client) async throws {
    if self.count == 0 { return }
    try await self.forEach(self.paths) { path in
      try await StandardOutputErrors.translate(for: path.text) {
        if self.decryptsLocally {
          _ = try await client.downloadSealed(path.text, from: self.offset, count: self.count, toDescriptor: 1)
        } else {
          _ = try await client.download(path.text, from: self.offset, count: self.count, toDescriptor: 1)
        }
      }
    }
  }
}

/// Converts the error of a broken pipe into ``PipeClosed``, for code that writes to standard output by its descriptor.
enum StandardOutputErrors {
  static func translateBrokenPipe(_ body: () async throws -> Void) async throws {
    do {
      try await body()
    } catch let error as BlocktreeError where error.reason == .localFile && error.metadata["errno"] == "\(brokenPipe)" {
      throw PipeClosed()
    }
  }

  /// Also adds the path to other errors.
  static func translate(for path: String, _ body: () async throws -> Void) async throws {
    try await withErrorPath(path) { try await self.translateBrokenPipe(body) }
  }

  private static let brokenPipe = 32
}
