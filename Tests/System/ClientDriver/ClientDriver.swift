// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation

/// The driver for the Swift client. `Tests/System/Clients/README.md` describes its requests.
@main
enum ClientDriver {
  static func main() async throws {
    var requests = self.readRequests().makeAsyncIterator()
    guard let first = try await requests.next(isolation: #isolation), let directory = first.profile else { return }
    let profile = try Profile(contentsOf: directory)
    let timeout: Duration? = first.timeout.map { .seconds($0) }
    let servers: [String] = first.dnsServer.map { [$0] } ?? []
    let client = try Client(profile, configuration: .init(timeout: timeout, dnsServers: servers))
    let operations = Operations(client)
    Task.detached { await client.run() }
    Exchange(first.id).print([:])

    var exchanges: [Int: Exchange] = [:]
    while let request = try await requests.next(isolation: #isolation) {
      if request.op == "resume" {
        exchanges[request.id]?.resume()
        continue
      }
      let exchange = Exchange(request.id)
      exchanges[request.id] = exchange
      Task.detached {
        do {
          exchange.print(["value": try await operations.perform(request, exchange) ?? NSNull()])
        } catch {
          exchange.print(error)
        }
      }
    }
  }

  private static func readRequests() -> AsyncThrowingStream<Request, any Error> {
    AsyncThrowingStream { requests in
      Thread.detachNewThread {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        while let line = readLine() {
          requests.yield(with: Result { try decoder.decode(Request.self, from: Data(line.utf8)) })
        }
        requests.finish()
      }
    }
  }
}

struct Request: Decodable, Sendable {
  let id: Int
  let op: String
  let profile: String?
  let timeout: Int?
  let path: String?
  let paths: [String]?
  let to: String?
  let text: String?
  let file: String?
  let service: String?
  let at: Int?
  let then: String?
  let permanent: Bool?
  let ifUnchanged: Bool?
  let shared: Bool?
  let wait: Bool?
  let nearest: Bool?
  let dnsServer: String?
  let method: String?
  let texts: [String]?
  let metadata: [String: String]?
  let deadline: Int?
}
