// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Raft
internal import Sectors
private import Support
internal import Trust

/// The latest incarnation of its cluster that a node's directory has seen. It outlives the store.
///
/// Clients refuse an earlier incarnation, so a restore must not return to one. Unlike a received warrant, this record
/// has no effect on a start: an operator who gives up a restore can put the previous store back.
struct IncarnationRecord: Sendable {
  private let directory: NodeDirectory
  private let recorded: RecoveryWarrantFile
  private let received: RecoveryWarrantFile
  /// The warrant of a backup that is later than the restored one.
  var laterWarrant: RecoveryWarrant?
  /// The highest incarnation that the operator's profiles have seen. It may be that of a test restore, so it only
  /// raises the number of a new incarnation.
  var seenByProfiles: UInt64 = 1

  init(_ directory: NodeDirectory, root: RootCertificate, generation: UInt64) {
    self.directory = directory
    self.recorded = .init(path: directory.incarnation(generation: generation), root: root, generation: generation)
    self.received = .init(path: directory.warrant(generation: generation), root: root, generation: generation)
  }

  /// Replaces a damaged record, too.
  func note(_ warrant: RecoveryWarrant?) throws(NodeError) {
    guard let warrant, warrant.supersedes(try? self.recorded.read()) else { return }
    try OwnerOnlyFiles.write(warrant.bytes, to: self.recorded.path)
  }

  /// The number of an incarnation that supersedes the source's and all known ones.
  func next(after source: ClusterIncarnation) throws(NodeError) -> UInt64 {
    max(
      source.number.rawValue, try self.received.read()?.incarnation ?? 1, (try? self.recorded.read())?.incarnation ?? 1,
      self.laterWarrant?.incarnation ?? 1, self.seenByProfiles) + 1
  }

  /// Throws if the cluster cannot continue in the incarnation of a backup or store.
  func requireCurrent(_ source: ClusterIncarnation) throws(NodeError) {
    let recorded: RecoveryWarrant?
    do { recorded = try self.recorded.read() } catch { throw .restoreFailed("\(error); \(RootKeyFile.optionAdvice)") }
    let known: [RecoveryWarrant] = try [recorded, self.received.read()].compactMap(\.self)
    // The record can have only the digest of the warrant.
    let completed: Data? = try StoredNodeState(readingFrom: self.directory.stateFile).completedRecovery
    let isUnknown: Bool = known.isEmpty && completed != nil && completed != source.warrant.map(Self.digest)
    guard
      isUnknown || (known + [self.laterWarrant].compactMap(\.self)).contains(where: { $0.supersedes(source.warrant) })
    else { return }
    throw .restoreFailed(
      "this data is older than the last recovery or restore of the cluster, so clients would refuse it; "
        + RootKeyFile.optionAdvice)
  }

  static func digest(of warrant: RecoveryWarrant) -> Data { Data(Digest32(sha256: warrant.bytes).bytes) }
}
