// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Inodes
internal import Logging
internal import Raft
internal import SectorStore
internal import Sectors
internal import Transport
internal import Trust

/// Asks the cluster whether this process may discard its damaged store, and return with a new one.
struct DamagedStoreReleaseRequester: Sendable {
  let generation: Generation
  /// The member id in the store; nil when it cannot be read.
  let memberIDInStore: MemberID?
  let dialer: Dialer

  private static let requestCountMax: Int = 256

  enum Answer: Sendable {
    case granted
    /// The reason, for people.
    case refused(String)
  }

  /// Asks these members one after the other, until the leader has answered.
  func ask(_ members: [KnownProcess]) async -> Answer {
    var why = "no other member is known"
    var queue = members
    // A leader that has moved is asked again, at the address that a follower names.
    var asked: Set<KnownProcess> = []
    while !queue.isEmpty, asked.count < Self.requestCountMax, !Task.isCancelled {
      let next = queue.removeFirst()
      guard asked.insert(next).inserted else { continue }
      do {
        switch try await DamagedStoreReleaseClient.ask(
          generation: self.generation.rawValue, member: self.memberIDInStore, of: next.path, at: next.addresses,
          dialer: self.dialer)
        {
        case .granted: return .granted
        case .refused(let cause): return .refused("\(next.path) says: \(Self.refusalText(for: cause))")
        case .notLeader(let leader?): queue.insert(leader, at: 0)
        case .notLeader(nil): why = "\(next.path) knows no leader"
        }
      } catch {
        why = "\(next.path) does not answer: \(StatusDetails(describing: error).message)"
      }
    }
    return .refused(why)
  }

  static func refusalText(for cause: StoreReleaseError.Cause?) -> String {
    switch cause {
    case .leads?: "this node leads the cluster"
    case .underWay?: "another member is being replaced"
    case .changing?: "another change of the membership is in progress"
    case .needed?: "without this member, no majority is left"
    case .lagging?: "another member does not answer, or lacks data"
    case nil: "no"
    }
  }
}

/// Decides whether an error means that the store is damaged, so that the disk does not hold the written data.
enum StoreDamageDetection {
  /// The damaged part, for people; nil when the error has another cause.
  static func findDamage(in error: any Error) -> String? {
    switch error {
    case NodeError.store(_, .damaged(let place)): "\(place)"
    // The header exists, but its content is wrong.
    case NodeError.store(_, .notAStore): "header"
    case NodeError.store(_, .io(.failed(let operation, Self.inputOutputError))): "\(operation): input/output error"
    case NodeError.storeDamaged(let place): place
    case SectorError.dataLoss(nil, let place): "\(place)"
    // Damage of a single file does not require a new store: all members may have it.
    default: nil
    }
  }

  /// Damage that only a new store can repair; nil when there is none.
  static func findDamage(in store: SectorStore) -> String? {
    let place = store.knownDamage.places.first { place in
      switch place {
      case .record, .blockMap, .certificate, .fact, .index: true
      case .header, .log, .logEntry, .block, .session: false
      }
    }
    return place.map { "\($0)" }
  }

  /// EIO: the disk cannot read what it has stored.
  private static let inputOutputError: Int32 = 5
}
