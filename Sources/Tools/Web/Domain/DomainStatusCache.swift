// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import BlocktreeClient

/// Examines the domain on request. Simultaneous requests share one result.
actor DomainStatusCache {
  private let client: Client
  private let profileDirectory: String
  private var lastStatus: (status: DomainStatus, fetchTime: ContinuousClock.Instant)?
  private var isExamining = false
  private var waiting: [CheckedContinuation<Void, Never>] = []

  /// How long a result is reused, because several windows may be open.
  private static let reuseDuration = Duration.seconds(2)

  init(_ client: Client, _ profileDirectory: String) {
    (self.client, self.profileDirectory) = (client, profileDirectory)
  }

  func status() async -> DomainStatus {
    while self.isExamining { await withCheckedContinuation { self.waiting.append($0) } }
    if let lastStatus, lastStatus.fetchTime + Self.reuseDuration > .now { return lastStatus.status }
    self.isExamining = true
    let picture = await DomainExamination(client: self.client, start: RemotePath(text: "/")).status(
      profileDirectory: self.profileDirectory)
    self.lastStatus = (picture, .now)
    self.isExamining = false
    for continuation in self.waiting { continuation.resume() }
    self.waiting = []
    return picture
  }
}
