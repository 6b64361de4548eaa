// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Support
internal import Transport
internal import Trust

/// Chooses the addresses of a restored node: those of the command, else those in its directory, else the settings of
/// the node that it replaces.
enum RestoredAddresses {
  static func choose(
    _ settings: ClusterRestoration.RecreatedProcessSettings, in directory: NodeDirectory,
    _ header: Blocktree_V1_BackupHeader, _ former: CredentialFile
  ) throws -> ProcessAddresses {
    let chosen: NetworkAddress? = settings.advertise
    if let listen = settings.listen {
      return try ProcessAddresses(listen: LocalAddress.withChosenPort(listen), chosen: chosen)
    }
    if OwnerOnlyFiles.exists(directory.stateFile) {
      let stored: ProcessAddresses = try ProcessAddresses(StoredNodeState(readingFrom: directory.stateFile))
      return chosen.map { ProcessAddresses(listen: stored.listen, advertised: $0) } ?? stored
    }
    // A header without these settings leaves only the published addresses.
    let stated: ListenAddress? = try? ListenAddress(parsing: header.listen)
    let candidates: [ListenAddress] =
      stated.map { [$0] } ?? (former.addresses?.addresses.addresses ?? []).map { .init(host: $0.host, port: $0.port) }
    // If this machine has none of the addresses, listen on all, at the port that people know.
    let listen: ListenAddress =
      candidates.first { (try? LocalAddress.isFree($0)) != nil }
      ?? ListenAddress(host: "0.0.0.0", port: candidates.first?.port ?? 0)
    // A node that listens on one address publishes it, but has not chosen it for other machines.
    let kept: [NetworkAddress] = header.advertise.filter { $0 != header.listen || listen == stated }
      .prefix(NetworkAddress.countMax).compactMap { try? NetworkAddress(parsing: $0) }
    var addresses: ProcessAddresses = try ProcessAddresses(
      listen: LocalAddress.withChosenPort(listen), chosen: chosen ?? kept.first)
    if chosen == nil { addresses.furtherAdvertised = Array(kept.dropFirst()) }
    return addresses
  }
}
