// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeActors
internal import BlocktreeClient
internal import Distributed
internal import Foundation

/// An example of a distributed actor, hosted and called by path:
///
/// ```
/// greeter PROFILE serve /site-b
/// greeter PROFILE greet /site-b Ann
/// ```
distributed actor Greeter {
  typealias ActorSystem = BlocktreeActorSystem

  /// Why the greeter refuses a name.
  enum Refusal: Error, Codable {
    case nobody
  }

  private var count = 0

  distributed func greet(_ name: String) throws -> String {
    guard !name.isEmpty else { throw Refusal.nobody }
    self.count += 1
    return "Hello, \(name)! You are number \(self.count)."
  }
}

@main
enum Example {
  static func main() async {
    do { try await self.run() } catch {
      FileHandle.standardError.write(Data("greeter: \(error)\n".utf8))
      exit(1)
    }
  }

  private static func run() async throws {
    let arguments = Array(CommandLine.arguments.dropFirst())
    guard arguments.count >= 3 else { return print("usage: greeter PROFILE serve|greet SCOPE [NAME]") }
    let scope = arguments[2]
    try await withClient(try Profile(contentsOf: arguments[0])) { client in
      let system = BlocktreeActorSystem(client, errors: [Greeter.Refusal.self])
      switch arguments[1] {
      case "serve":
        try await system.host(Greeter(actorSystem: system), as: "greeter", in: scope) {
          print("hosting at \($0.process)")
          // Flush, because a script may wait for this line in a file.
          fflush(nil)
        }
      default:
        let greeter = try Greeter.resolve(id: .service("greeter", in: scope), using: system)
        print(try await greeter.greet(arguments.count > 3 ? arguments[3] : ""))
      }
    }
  }
}
