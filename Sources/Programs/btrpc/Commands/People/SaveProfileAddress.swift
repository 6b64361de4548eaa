// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import Trees

/// `btrpc profile address`
struct SaveProfileAddress: ClientCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "address",
    abstract: "Save the new address of a node in your profile.",
    discussion: """
      EXAMPLES:
        btrpc profile address 192.168.1.20:7777

      Nothing changes unless a node of your domain answers at each address. \
      See docs/clusters.md#keep-profiles-up-to-date.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: ArgumentHelp("The addresses of running nodes.", valueName: "host:port"))
  var addresses: [String]

  private static let addressCountMax: Int = 16

  func validate() throws {
    guard self.addresses.count <= Self.addressCountMax else {
      throw ValidationError("Give at most \(Self.addressCountMax) addresses.")
    }
  }

  private struct Saved: Encodable {
    var path: String
    var addresses: [String]
  }

  func run(_ client: Client) async throws {
    // This names a malformed address.
    _ = try client.profile.starting(from: self.addresses)
    var nodes: [Saved] = []
    for address in self.addresses {
      let path: String = try await self.node(at: address, client)
      if let index = nodes.firstIndex(where: { $0.path.utf8.elementsEqual(path.utf8) }) {
        if !nodes[index].addresses.contains(address) { nodes[index].addresses.append(address) }
      } else {
        nodes.append(Saved(path: path, addresses: [address]))
      }
    }
    let directory: String = self.options.profileDirectory
    for node in nodes {
      let process: Profile.Process = Profile.Process(path: node.path, addresses: node.addresses)
      let isListed: Bool = try await LocalFile.onThread { try Profile.add(process, in: directory) }
      guard isListed else {
        throw CommandFailure("the profile lists too many nodes; delete the old ones from \(directory)/profile.json")
      }
      if self.options.json { continue }
      try CommandOutput.printLine(Terminal.escaped("saved \(node.path) at \(node.addresses.joined(separator: ", "))"))
    }
    if self.options.json { try JSONOutput.print(nodes) }
  }

  /// The path that the node at an address proves.
  private func node(at address: String, _ client: Client) async throws -> String {
    let limit: Duration = client.timeout ?? .seconds(30)
    switch await client.examineProcess(nil, at: [address], within: limit) {
    case .success(let examination): return examination.process
    case .failure(let fault):
      let why: String =
        switch fault {
        case .notInDomain: "the program at \(address) is not a node of this domain"
        case .callerRefused: "the node at \(address) refuses your credential"
        default: "no node at \(address) can be used"
        }
      throw CommandFailure("nothing was saved: \(why); see 'btrpc --address \(address) doctor'")
    }
  }
}
