// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

/// The statements about nodes in a node's `trust.json`. Its methods block.
///
/// The saved warrants only tell which incarnation the statements belong to. A node never adopts them, so a restart
/// gives up a test restore.
struct SavedTrustNews: Sendable {
  private let path: String
  private let root: RootCertificate

  init(_ directory: NodeDirectory, root: RootCertificate) { (self.path, self.root) = (directory.trust, root) }

  /// The unverified news; empty if the file is missing or damaged.
  func read() -> NodeTrust.News {
    TrustFile.news(in: (try? OwnerOnlyFiles.read(self.path, limit: TrustFile.byteCountMax)) ?? [])
  }

  /// The saved CA reset, if there is one.
  func reset() -> AuthorityReset? {
    var trust: NodeTrust = NodeTrust(root: self.root)
    trust.learn(self.read())
    return trust.reset
  }

  /// Adds statements. For each cluster that `news` mentions, its incarnation replaces the saved one. The statements of
  /// other clusters stay, because the node may not have reached these since its start.
  func add(_ news: NodeTrust.News) throws {
    let saved: NodeTrust.News = self.read()
    var fresh: NodeTrust = NodeTrust(root: self.root)
    fresh.learn(news)
    let mentioned: Set<UInt64> = Set(fresh.statements.map(\.incarnation.generation)).union(fresh.warrants.keys)
    let kept: [RecoveryWarrant] = saved.warrants.prefix(NodeTrust.warrantCountMax)
      .compactMap { try? RecoveryWarrant(verifying: $0, root: self.root) }.filter { !mentioned.contains($0.generation) }
    var file: TrustFile = TrustFile(bytes: [], root: self.root, warrants: kept + Array(fresh.warrants.values))
    file.trust.learn(saved, adoptsWarrants: false)
    file.trust.learn(fresh.statements)
    let merged: NodeTrust.News = file.trust.news
    guard merged != saved, !(merged.statements.isEmpty && saved.statements.isEmpty) else { return }
    try OwnerOnlyFiles.write(try file.encoded(), to: self.path)
  }
}
