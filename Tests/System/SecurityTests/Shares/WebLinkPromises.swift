// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

/// A link opens only while its maker can read the file, and until it is withdrawn.
struct WebLinkPromises {
  let world: ShareWorld
  var links: [(link: WebLink, token: WebLinkToken, isWithdrawn: Bool)] = []

  mutating func makeOrWithdraw(in tree: SharedTree) async throws {
    let world = self.world
    if let index = self.links.firstIndex(where: { !$0.isWithdrawn }), world.chance(50) {
      let link = self.links[index].link
      world.log.append("\(link.maker): withdraw the link to \(link.path)")
      self.links[index].isWithdrawn = try await world.succeeds {
        try await world.client(link.maker).withdrawWebLink(link.id)
      }
    } else if !tree.files.isEmpty {
      let file = world.pick(tree.files)
      let maker = world.pick(ShareWorld.people, preferring: file.mayRead)
      _ = try await world.succeeds {
        let (link, token) = try await world.client(maker).makeWebLink(to: file.path, lifetime: 3_600)
        world.log.append("\(maker): make a link to \(file.path)")
        self.links.append((link, token, false))
      }
    }
  }

  func check() async throws {
    for (link, token, isWithdrawn) in self.links {
      let client = self.world.client(link.maker)
      let opens = try await self.world.succeeds { try await client.openWebLink(token) }
      self.world.count(opens ? .linkOpens : .linkClosed)
      guard opens else { continue }
      let makerReads = try await self.world.succeeds { try await client.readBytes(link.path) }
      try self.world.require(makerReads && !isWithdrawn, .links, link.path)
    }
  }
}
