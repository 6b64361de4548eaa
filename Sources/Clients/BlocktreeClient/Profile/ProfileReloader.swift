// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Transport
internal import Trust

/// Reads the profile of a long-running client again. The first certificate expires, possibly while the machine sleeps,
/// and the first processes may be replaced.
final class ProfileReloader: Sendable {
  private struct State {
    var chain: CertificateChain
    var addedProcesses: [KnownProcess] = []
    var lastRead = ContinuousClock.now
    var isReading = false
  }

  /// The profile is read at most once in this time.
  private static let readIntervalMin = Duration.seconds(5)
  /// How long a new connection waits for the profile. The profile may be in a mounted folder that needs the connection.
  private static let readTimeout = Duration.seconds(1)

  private let profile: Profile
  private let replaceIdentity: @Sendable (TransportSecurity.Identity) -> Void
  private let state: Mutex<State>

  /// Nil if the profile has no certificate, or was not read from a directory.
  ///
  /// - Parameter replace: called with each new certificate and its key.
  init?(_ profile: Profile, replace: @escaping @Sendable (TransportSecurity.Identity) -> Void) {
    guard let caller = profile.caller, !profile.directory.isEmpty else { return nil }
    self.profile = profile
    self.replaceIdentity = replace
    self.state = Mutex(State(chain: caller.credential.chain))
  }

  /// The addresses that the profile has gained since the client started. Empty if the user has given other addresses
  /// than those of the profile.
  var addedProcesses: [KnownProcess] { self.state.withLock { $0.addedProcesses } }

  /// Reads the profile again, unless that was done recently. Call this before opening a connection.
  func reloadIfDue(now: ContinuousClock.Instant = .now) async {
    let isDue = self.state.withLock { state in
      guard !state.isReading, now - state.lastRead > Self.readIntervalMin else { return false }
      (state.isReading, state.lastRead) = (true, now)
      return true
    }
    guard isDue else { return }
    let (end, ending) = AsyncStream.makeStream(of: Never.self)
    // Read in a separate task: the caller stops waiting after a while, but reading a file cannot be cancelled.
    Task {
      await self.reloadProfile()
      ending.finish()
    }
    try? await withTimeout(Self.readTimeout) { for await _ in end {} }
  }

  private func reloadProfile() async {
    let (directory, domain, path) = (self.profile.directory, self.profile.domain, self.profile.path)
    // Ignore errors: if the old certificate has expired, the process refuses it and says so.
    let present = try? await LocalFile.onThread { try Profile(contentsOf: directory) }
    let own = present.flatMap { $0.domain == domain && $0.path == path ? $0 : nil }
    let caller = own?.caller
    let isNew = self.state.withLock { state in
      state.isReading = false
      if let own { state.addedProcesses = self.processes(addedIn: own) }
      guard let caller, caller.credential.chain != state.chain else { return false }
      state.chain = caller.credential.chain
      return true
    }
    guard isNew, let caller else { return }
    self.replaceIdentity(TransportSecurity.Identity(chain: caller.credential.chain, key: caller.keys.signing))
  }

  private func processes(addedIn present: Profile) -> [KnownProcess] {
    guard !self.profile.hasExplicitAddresses else { return [] }
    let known = Set(self.profile.startingPoints)
    return present.startingPoints.filter { !known.contains($0) }.compactMap { point in
      point.path.map { KnownProcess(path: $0, addresses: [point.address]) }
    }
  }
}
