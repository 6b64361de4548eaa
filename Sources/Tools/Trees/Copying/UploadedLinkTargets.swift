// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Synchronization
private import Trust

/// Decides whether an uploaded absolute symbolic link means a path of the domain or of this machine.
///
/// It means the machine only if its first name certainly does not exist in the domain, and this copy does not create
/// it. Other targets are stored unchanged. If such a target exists only on this machine, the first one gets a warning.
final class UploadedLinkTargets: Sendable {
  private let client: Client
  private let tops: [(local: String, remote: RemotePath)]
  private let isAbsentByName: Mutex<[[UInt8]: Bool]> = Mutex([:])
  private let hasWarned: LatchingFlag = LatchingFlag()

  init(_ client: Client, copying tops: [(local: String, remote: RemotePath)]) {
    (self.client, self.tops) = (client, tops)
  }

  func stored(_ target: String) async throws -> String {
    let marked: String = MachineLinkTarget.stored(target)
    guard target.utf8.first == UInt8(ascii: "/"), marked.utf8.count < TreePath.byteCountMax,
      let name = RemotePath.names(in: target).first(where: { $0 != "." && $0 != ".." })
    else { return target }
    let key: [UInt8] = Array(name.utf8)
    if let known = self.isAbsentByName.withLock({ $0[key] }) { return known ? marked : target }
    let isAbsent: Bool = try await self.isAbsent(name)
    self.isAbsentByName.withLock { $0[key] = isAbsent }
    return isAbsent ? marked : target
  }

  /// A warning for a link that is stored unchanged, but seems to mean this machine; nil for other links.
  func warning(for link: String, storedAs target: String) async -> String? {
    guard !self.hasWarned.isSet, let path = RemotePath(argument: target), target.utf8.first == UInt8(ascii: "/"),
      !self.tops.contains(where: { $0.remote.isSameOrAncestor(of: path) }),
      (try? await LocalFile.onThread { try LocalFile.describe(target) }) != nil,
      (try? await self.client.exists(path.text)) == false, !self.hasWarned.isSet
    else { return nil }
    self.hasWarned.set()
    return "\(link): this link will not work in a mount, because \(target) does not exist in the domain. Links below "
      + "/\(path.names.first ?? "") lead into the domain, because it has that directory, too. 'btrpc get' restores them"
  }

  private func isAbsent(_ name: String) async throws -> Bool {
    if self.tops.contains(where: { $0.remote.names.first?.utf8.elementsEqual(name.utf8) == true }) { return false }
    for (local, remote) in self.tops where remote.name == nil {
      let path: String = LocalPath.join(local, name)
      if (try? await LocalFile.onThread { try LocalFile.describe(path) }) != nil { return false }
    }
    do {
      _ = try await self.client.stat("/\(name)", followsLink: false)
      return false
    } catch let error as BlocktreeError {
      return error.reason == .notFound
    }
  }
}
