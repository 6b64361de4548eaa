// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import NIOCore
internal import NIOPosix
internal import Sectors
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// Tells a former member of a restore that it cannot learn of otherwise: it refuses the restored node's new keys, and
/// does not know its new address.
///
/// The notice is anonymous, and any client of a test restore could replay it. So the member only takes it as a reason
/// to call the restored node, and stops serving when that node shows the warrant.
struct RestoreNotice: Sendable {
  let cluster: SectorCluster
  let incarnations: IncarnationGuard
  let run: ProcessRun
  let dialer: Dialer

  /// Does nothing in the first incarnation. Ignores errors, because the leader keeps asking the member.
  func send(to member: TreePath) async {
    guard let warrant = self.incarnations.present.warrant,
      let restored = self.cluster.credentials.entry(warrant.process),
      let security = try? TransportSecurity(root: self.cluster.verifier.root, identity: nil)
    else { return }
    let request: Blocktree_V1_IntroduceRequest = .with {
      $0.caller.warrant = Data(warrant.bytes)
      $0.restoredCredential = Data(restored.credential.bytes)
    }
    var options: CallOptions = .defaults
    options.timeout = MemberLimits.identityRequestTimeout
    let anonymous: Dialer = Dialer(security, group: MultiThreadedEventLoopGroup.singleton)
    for address in self.cluster.members.addresses(of: member) {
      _ = try? await anonymous.withConnection(to: address, expecting: member) { connection in
        try await Blocktree_V1_MemberService.Client(wrapping: connection.client).introduce(request, options: options)
      }
    }
  }

  /// Calls the restored node, if the notice has a later warrant, and a valid credential of the node that it names.
  func receive(warrant bytes: [UInt8], credentialFile: [UInt8]) async {
    guard let warrant = try? RecoveryWarrant(verifying: bytes, root: self.cluster.verifier.root),
      warrant.generation == self.incarnations.generation, warrant.supersedes(self.incarnations.present.warrant),
      let restored = try? CredentialFile(bytes: credentialFile).verify(
        with: self.cluster.verifier, at: WallClock.date()),
      restored.credential.path == warrant.process,
      !self.cluster.credentials.formerCredentials.all.contains(restored.claims)
    else { return }
    let own: MemberIdentity = MemberIdentity(of: self.cluster, self.run)
    for address in restored.addresses.prefix(NetworkAddress.countMax) {
      do {
        _ = try await self.dialer.withConnection(to: address, expecting: warrant.process) { connection in
          try await MemberConnections.introduceReturningIdentity(own, over: connection)
        }
      } catch {
        self.incarnations.checkRefusal(error)
      }
    }
  }
}
