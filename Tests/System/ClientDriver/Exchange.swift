// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation
private import Synchronization

/// Prints the events and the result of one request, and receives its `resume`.
struct Exchange: Sendable {
  private static let output: Mutex<FileHandle> = Mutex(.standardOutput)

  private let id: Int
  private let resumptions: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
    AsyncStream.makeStream()

  init(_ id: Int) { self.id = id }

  func print(_ fields: [String: Any]) {
    var fields = fields
    fields["id"] = self.id
    let line: Data = (try? JSONSerialization.data(withJSONObject: fields)) ?? Data()
    Self.output.withLock { $0.write(line + Data("\n".utf8)) }
  }

  func print(_ error: any Error) {
    let failure = error as? BlocktreeError
    let fields: [String: Any] = [
      "reason": failure?.reason?.rawValue ?? "", "may_be_done": failure?.mayBeDone ?? false, "text": "\(error)",
    ]
    self.print(["error": fields])
  }

  func pause() async {
    self.print(["event": "paused"])
    for await _ in self.resumptions.stream { return }
  }

  func resume() { self.resumptions.continuation.yield() }
}
