// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Foundation
internal import Synchronization

/// `btbench message-echo`: answers the messages of `btbench messages`.
struct MessageEchoCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "message-echo", abstract: "Hosts two services: one echoes messages, and one counts them.",
    shouldDisplay: false)

  /// The service that returns each message.
  static let echoService = "echo"
  /// The service that returns the number of received messages that need no answer.
  static let countService = "count"

  @Option var profile: String
  @Option var scope: String

  func run() async throws {
    let profile = try Profile(contentsOf: self.profile)
    let told = Atomic<UInt64>(0)
    try await withClient(profile) { client in
      try await client.onEventLoop {
        try await client.host(
          [Self.echoService, Self.countService], in: self.scope, concurrency: 256,
          attached: { _ in FileHandle.standardOutput.write(Data("hosting\n".utf8)) }
        ) { message in
          guard message.isCall else {
            told.add(1, ordering: .relaxed)
            return MessagePayload(bytes: [])
          }
          if message.service == Self.echoService { return message.payload }
          return MessagePayload(bytes: Array("\(told.load(ordering: .relaxed))".utf8))
        }
      }
    }
  }
}
