// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import Inodes
internal import NIOCore
internal import NIOPosix
internal import SectorStore
internal import Sectors
internal import Support
internal import Transport
internal import Trust

/// Deletes the store of a stopped member, if the leader confirms that the cluster does not need it. At its next start,
/// the process joins as a new member.
package enum StoreDiscard {
  /// Returns the path of the deleted store.
  package static func run(in directory: NodeDirectory) async throws -> String {
    let identity = try directory.identity(at: WallClock.date())
    let lock = try OwnerOnlyFiles.lock(directory: directory.path)
    defer { close(lock) }
    let state = try StoredNodeState(readingFrom: directory.stateFile)
    let generation = state.ownGeneration(in: try DelegatedHome(state, of: identity.credential.path)) ?? .root
    let location = StoreLocation(directory.store(generation: generation.rawValue), files: HostFiles())
    try location.installIncomingStore()
    guard location.hasStore else { throw NodeError.missing(location.path) }

    let members = MemberListFile.read(directory)
    let (loop, limits) = (MultiThreadedEventLoopGroup.singleton.next(), MemberLimits.transport())
    let network = try NodeNetwork(
      identity, knowing: KnownProcesses(state, members: members), group: loop, limits: limits, isTraced: false)
    let dialer = Dialer(
      try identity.transportSecurity(), group: loop, limits: limits, broker: network.links.broker,
      links: network.links.registry)
    try await network.withRunningConnections {
      let requester = DamagedStoreReleaseRequester(generation: generation, memberIDInStore: nil, dialer: dialer)
      if case .refused(let why) = await requester.ask(members) { throw NodeError.storeNeeded(why) }
    }
    try location.deleteStore()
    return location.path
  }
}
