// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Synchronization

/// The guest watches a tree in which the owner changes files. The events must account for each acknowledged change, and
/// must not name a file in the closed directory.
final class WatchWork: Sendable {
  private struct State {
    var ledger = WatchLedger()
    /// Nil until the watch has begun.
    var position: WatchPosition?
    var reportCount = 0
    /// Files that exist, and that no change uses. After a failed change, a file never returns here.
    var idlePaths: [String] = []
  }

  /// Ends a watch, which then continues after its last position.
  private struct Interruption: Error {}

  private let owner: Person
  private let guest: Person
  private let transcript: Transcript
  private let values: Counter
  private let state = Mutex(State())
  private let random = WorldRandom()

  private static let directory = "/watched"
  private static let (openDirectory, closedDirectory) = ("/watched/open", "/watched/closed")
  /// A process without contact to the others ends its watches within about 15 seconds. Then the client must find
  /// another process.
  private static let timeout = Duration.seconds(30)

  init(_ people: [Person], _ transcript: Transcript, _ values: Counter) {
    (self.owner, self.guest) = (Person.first(.owner, among: people), Person.first(.guest, among: people))
    (self.transcript, self.values) = (transcript, values)
  }

  static func prepare(_ owner: Client) async throws {
    for path in [self.directory, self.openDirectory] { try await owner.makeDirectory(path, mode: 0o750) }
    try await owner.makeDirectory(self.closedDirectory, mode: 0o700)
  }

  // MARK: Watching

  /// Watches until the task is cancelled.
  ///
  /// - Parameter interruptionPercent: after how many reports the guest stops for a while.
  func watch(interruptionPercent: Int) async {
    let text = "watch \(Self.directory)"
    while !Task.isCancelled {
      let event = self.transcript.begin(text, by: self.guest.name, on: Self.directory)
      do {
        let position = self.state.withLock { $0.position }
        try await self.guest.client.watch(Self.directory, recursive: true, after: position) { report in
          self.note(report)
          if self.random.chance(interruptionPercent) { throw Interruption() }
        }
        self.transcript.end(event, "ended")
        if Task.isCancelled { return }
        return self.transcript.report("the watch has ended, but \(Self.directory) still exists", on: Self.directory)
      } catch let error as BlocktreeError where !Task.isCancelled {
        self.transcript.end(event, "\(error)")
        self.transcript.judge(error, of: event, text, on: Self.directory, by: self.guest)
      } catch { self.transcript.end(event, "interrupted") }
      try? await Task.sleep(for: self.random.duration(10...self.random.element(of: [100, 1000])))
    }
  }

  private func note(_ report: WatchEvents) {
    self.state.withLock { state in
      state.ledger.note(report.events)
      state.position = report.position
      state.reportCount += 1
    }
    for event in report.events {
      let paths = [event.formerPath, event.path].compactMap { $0 }
      let text = "\(event.kind) \(paths.joined(separator: " to ")), version \(event.version ?? 0)"
      self.transcript.end(self.transcript.begin("sees \(text)", by: self.guest.name, on: Self.directory))
      if paths.contains(where: Self.isClosed) {
        self.transcript.report("\(self.guest.name) may not see this event: \(text)", on: Self.directory)
      }
    }
  }

  private static func isClosed(_ path: String) -> Bool { path.hasPrefix("\(self.closedDirectory)/") }

  // MARK: Changes

  /// Lets the owner create or change a file, unless the watch has not begun.
  func changeAny() async throws {
    guard self.state.withLock({ $0.position != nil }) else { return }
    let directory = self.random.element(of: [Self.directory, Self.directory, Self.openDirectory, Self.closedDirectory])
    let (client, newPath) = (self.owner.client, "\(directory)/\(self.values.next())")
    guard self.random.chance(60), let path = self.takeIdlePath() else { return try await self.write(newPath) }
    switch self.random.number(0...6) {
    case 0: try await self.write(path)
    case 1:
      try await self.change("append to \(path)", [path]) {
        let info = try await client.writeBytes([2], to: path, .append)
        return [.modified(info.id, version: info.version)]
      }
    case 2:
      let time = Timestamp(nanoseconds: Int64(self.values.next()))
      try await self.change("set the time of \(path)", [path]) {
        let info = try await client.setAttributes(path, AttributeChanges(modified: time))
        return [.modified(info.id, version: info.version)]
      }
    case 3, 4:
      try await self.change("rename \(path) to \(newPath)", [path, newPath]) {
        let info = try await client.rename(path, to: newPath)
        return [.removed, .named(info.id, version: info.version)]
      }
    case let choice:
      try await self.change("\(choice == 5 ? "remove" : "discard") \(path)", [path]) {
        if choice == 5 { try await client.remove(path) } else { try await client.discard(path) }
        return [.removed]
      }
    }
  }

  private func takeIdlePath() -> String? {
    self.state.withLock { state in
      state.idlePaths.isEmpty ? nil : state.idlePaths.remove(at: self.random.number(0...(state.idlePaths.count - 1)))
    }
  }

  private func write(_ path: String) async throws {
    try await self.change("write \(path)", [path]) {
      let info = try await self.owner.client.writeBytes([1], to: path, mode: 0o640)
      return [.named(info.id, version: info.version)]
    }
  }

  /// - Parameter body: returns the change of each path.
  private func change(_ text: String, _ paths: [String], _ body: () async throws -> [WatchLedger.Change]) async throws {
    let start = self.state.withLock { state in
      // If the change fails, it can take effect at any time.
      for path in paths { state.ledger.note(nil, of: path, since: state.ledger.moment) }
      return state.ledger.moment
    }
    try await self.transcript.attempt(text, on: Self.directory, by: self.owner) {
      let changes = try await body()
      self.state.withLock { state in
        for (path, change) in zip(paths, changes) {
          if !Self.isClosed(path) { state.ledger.note(change, of: path, since: start) }
          if case .removed = change { continue }
          state.idlePaths.append(path)
        }
      }
    }
  }

  // MARK: Checks

  /// Requires that the running watch reports all acknowledged changes soon.
  func check() async { await self.requireAllEvents(until: .now + Self.timeout) }

  private func requireAllEvents(until deadline: WorldTime) async {
    while case let paths = self.state.withLock({ $0.ledger.unreportedPaths }), !paths.isEmpty {
      guard WorldTime.now < deadline else {
        return self.transcript.report("the watch has not reported the last change of \(paths)", on: Self.directory)
      }
      await WorldTime.pass(.milliseconds(100))
    }
  }

  /// Starts a watch, which the leader serves, and cuts the leader off from the other members. The watch must report a
  /// change that the others accept, although the guest can still reach the former leader.
  ///
  /// No other fault may happen meanwhile, and no other watch may run.
  func checkWithIsolatedLeader() async throws {
    let reportCount = self.state.withLock { $0.reportCount }
    let watching = Task { await self.watch(interruptionPercent: 0) }
    defer { watching.cancel() }
    var leader = ""
    await self.transcript.expect("the watch begins", within: Self.timeout) {
      leader = try await self.owner.client.cluster.overview().view.process
      return self.state.withLock { $0.reportCount > reportCount }
    }
    let members = 0..<SimulatedCluster.memberCount
    guard let member = members.first(where: { "/\(SimulatedCluster.name($0))" == leader }) else { return }
    let others = members.filter { $0 != member }.flatMap(SimulatedCluster.addresses(of:))
    let links = SimulatedCluster.addresses(of: member).flatMap { address in
      others.flatMap { [NetworkLink(from: address, to: $0), NetworkLink(from: $0, to: address)] }
    }
    let event = self.transcript.begin("cut \(leader) off from the other members", by: "fault", on: nil)
    let deadline = WorldTime.now + Self.timeout
    for link in links { link.setCut(true) }
    try await self.write("\(Self.directory)/\(self.values.next())")
    await self.requireAllEvents(until: max(deadline, .now + .seconds(5)))
    for link in links { link.setCut(false) }
    self.transcript.end(event)
  }
}
