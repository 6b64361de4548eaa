// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// `hello PROFILE DIRECTORY`
@main
enum Hello {
  static func main() async throws {
    guard CommandLine.arguments.count == 3 else { return print("usage: hello PROFILE DIRECTORY") }
    let directory: String = CommandLine.arguments[2]
    let path: String = directory == "/" ? "/hello.txt" : "\(directory)/hello.txt"

    try await withClient(Profile(contentsOf: CommandLine.arguments[1])) { client in
      let (stream, continuation) = AsyncThrowingStream<WatchEvents, any Error>.makeStream()
      let watch: Task<Void, Never> = Task {
        do { try await client.watch(directory) { continuation.yield($0) } } catch {
          continuation.finish(throwing: error)
        }
      }
      defer { watch.cancel() }
      var reports: AsyncThrowingStream<WatchEvents, any Error>.Iterator = stream.makeAsyncIterator()
      _ = try await reports.next()  // After the first report, the watch misses no change.

      try await client.write(Array("hello".utf8), to: path)
      print("read:", String(decoding: try await client.readAll(path).bytes, as: UTF8.self))
      var names: [String] = []
      for try await entry in client.list(directory) { names.append(entry.name) }
      print("listed:", names.sorted().joined(separator: " "))
      print("changed:", try await reports.next()?.events.first?.path ?? "")

      let answer: MessagePayload = try await client.call("shout", scope: directory, .init(bytes: Array("hello".utf8)))
      print("answer:", String(decoding: answer.bytes, as: UTF8.self))
    }
  }
}
