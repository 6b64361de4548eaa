// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import Routes
internal import Transport

/// Settings of a client.
public struct ClientConfiguration: Hashable, Sendable {
  /// Time limit for each operation, including retries; nil for no limit.
  ///
  /// Transfers are not limited as a whole. They fail when the process has sent nothing for this long, or no process
  /// was reached. The limit does not count time in which the program is suspended, for example while the machine
  /// sleeps, or in which data of a large operation, or data queued before it, still move.
  public var timeout: Duration?
  /// How long operations wait for a process if all refuse the connection. They wait for addresses that do not
  /// answer until their ``timeout``.
  public var connectionPatience: Duration
  /// How long operations wait after they lost a process that they had reached: it may be restarting. With zero, they
  /// also give up addresses that do not answer after a few seconds.
  public var reconnectionPatience: Duration
  /// DNS servers that resolve names in the profile: `address:port` each, at most 8. Empty for the system's servers.
  public var dnsServers: [String]
  /// The trace that all calls belong to, in the `traceparent` format of W3C Trace Context; nil or malformed for none.
  ///
  /// Programs with a tracer for swift-distributed-tracing do not need this: their calls belong to the current span.
  public var traceparent: String?
  /// Whether content that a write, rename or truncation replaces goes to the trash, where a trash rule applies. A
  /// transaction that also removes files uses the trash in any case. To skip the trash only for some operations, use
  /// ``Client/permanent``.
  public var keepsReplacedFiles: Bool
  /// The age in seconds from which the caller's own content goes to the trash, for programs that do not know about the
  /// trash, such as those in a mounted directory. 0 for all other programs.
  package var minimumAgeForTrash: UInt32 = 0
  /// Whether the program has many clients, whose downloads must share one limit on memory.
  package var sharesWindowGrowth: Bool = false
  /// Whether the client stays with a restore that the user has given up. For programs that cache files by their ids,
  /// which name other files in the cluster that goes on.
  package var keepsDeletedWarrants: Bool = false

  public init(
    timeout: Duration? = .seconds(30), connectionPatience: Duration = .seconds(10),
    reconnectionPatience: Duration = .seconds(10), dnsServers: [String] = [], traceparent: String? = nil,
    keepsReplacedFiles: Bool = true
  ) {
    self.timeout = timeout
    self.connectionPatience = connectionPatience
    self.reconnectionPatience = reconnectionPatience
    self.dnsServers = dnsServers
    self.traceparent = traceparent
    self.keepsReplacedFiles = keepsReplacedFiles
  }
}

/// Runs `body` with a client for the profile, and closes the connections when `body` returns.
///
/// ```swift
/// let profile = try Profile(contentsOf: directory)
/// try await withClient(profile) { client in
///   for try await entry in client.list("/") { print(entry.name) }
/// }
/// ```
///
/// Nothing is sent before the first operation.
public func withClient<Result>(
  _ profile: Profile, configuration: ClientConfiguration = ClientConfiguration(),
  _ body: (Client) async throws -> Result
) async throws -> Result {
  try await withClient(Client(profile, configuration: configuration), body)
}

/// Runs `body` with a client that takes the time for its cached routes from the given clock.
package func withClient<Result>(
  _ profile: Profile, configuration: ClientConfiguration = ClientConfiguration(),
  now: @escaping @Sendable () -> RouteTime, _ body: (Client) async throws -> Result
) async throws -> Result {
  try await withClient(Client(profile, configuration: configuration, now: now), body)
}

private func withClient<Result>(_ client: Client, _ body: (Client) async throws -> Result) async throws -> Result {
  try await withSession(run: { await client.run() }, close: { client.core.beginGracefulShutdown() }) {
    try await client.core.checkingMembers { try await body(client) }
  }
}

/// A client of one domain. Create it with ``withClient(_:configuration:_:)``, or create it yourself and run it as a
/// service of your program.
///
/// A client is a value: copies share their connections, and each can have its own ``timeout``.
public struct Client: FileOperations {
  let core: ClientRouter

  package var configuration: ClientConfiguration { self.core.configuration }

  /// Time limit for each operation of this copy; nil for no limit. See ``ClientConfiguration/timeout``.
  public var timeout: Duration?

  /// A copy of this client that skips the trash. Use it for secrets, temporary files and the jobs of a queue.
  ///
  /// ```swift
  /// try await client.permanent.write(token, to: "/token")  // Keeps no version of the previous token.
  /// try await client.permanent.remove("/queue/job-7")  // Deletes the file and its versions.
  /// ```
  ///
  /// This also applies to the copy's sessions and open files. Methods that ask for the trash still use it, such as
  /// ``FileOperations/discard(_:_:withContents:)``.
  public var permanent: Client {
    var copy: Client = self
    copy.skipsTrash = true
    return copy
  }

  private(set) var skipsTrash: Bool = false

  /// Whether open files are reopened at another process when theirs is lost. Calls for them then time out sooner, and
  /// their locks remain until they are taken over or their lease ends.
  package var reopensFiles = false

  /// Whether small reads, writes and changes of attributes share one stream. With many in flight, that takes a fraction
  /// of the processor time of separate calls.
  package var batchesOperations: Bool = false

  /// Whether uploads from sources that can be read only once keep their unconfirmed data in memory, to resume.
  package var buffersUploads: Bool = true

  /// Set this on a copy that writes one whole file from a closure, so that a later write can continue it.
  package var uploadResumption: UploadResumption?

  /// Set this on a copy that creates, removes, renames or truncates files for another program.
  package var origin: RequestOrigin?

  /// How many seconds removed and replaced files stay in the trash if no directory has a rule for it; 0 to delete them
  /// there. Shared by all copies of the client.
  package var trashRetentionSeconds: UInt32 {
    get { self.core.trashRetentionSeconds }
    nonmutating set { self.core.trashRetentionSeconds = newValue }
  }

  /// Creates a client, which works while ``run()`` runs.
  public init(_ profile: Profile, configuration: ClientConfiguration = ClientConfiguration()) throws {
    let origin = ContinuousClock.now
    try self.init(profile, configuration: configuration) { RouteTime(nanoseconds: 0) + (ContinuousClock.now - origin) }
  }

  /// - Parameter now: the current time for cached routes, on a clock that never goes back.
  package init(_ profile: Profile, configuration: ClientConfiguration, now: @escaping @Sendable () -> RouteTime) throws
  {
    self.core = try ClientRouter(profile, configuration, now: now)
    self.timeout = configuration.timeout
  }

  /// Maintains the client's connections until the task is cancelled. Call it once.
  public func run() async {
    await self.core.run()
  }

  /// The profile that the client was created with.
  public var profile: Profile { self.core.profile }

  public var domain: String { self.core.profile.domain }

  /// The event loop of the client's connections. Other I/O can share it.
  package var eventLoop: any EventLoop { self.core.executor.eventLoop }

  /// Runs `body` on the thread of the client's connections. This saves a switch between threads for each call, and
  /// makes many small calls several times as fast. `body` must not block: no disk access, no long computations.
  public func onEventLoop<Result, Failure: Error>(
    _ body: () async throws(Failure) -> Result
  ) async throws(Failure) -> Result {
    try await withTaskExecutorPreference(self.core.executor, operation: body)
  }
}
