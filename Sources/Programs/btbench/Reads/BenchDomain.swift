// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Foundation
internal import Node

/// A new domain on this machine with processes in several directories, created like a real one.
struct BenchDomain: Sendable {
  private let members: MemberProcesses
  private let programs: NodePrograms
  private let homeDirectory: String
  /// The number of processes so far.
  private var processCount = 0
  /// The `host:port` of each process, by directory.
  private(set) var addressesByDirectory: [String: [String]] = [:]
  /// The metrics of the first process of each directory.
  private(set) var metricsByDirectory: [String: MetricsClient] = [:]

  /// The memory of the first process of each directory.
  private(set) var memoryByDirectory: [String: ProcessMemory] = [:]

  private static let processTimeout = Duration.seconds(60)

  /// - Parameter limit: the maximum number of processes.
  init(_ limit: Int, setup: BenchSetup) throws {
    self.members = MemberProcesses(limit)
    self.programs = try NodePrograms(setup, log: "\(setup.domainDirectory)/log")
    self.homeDirectory = setup.domainDirectory
  }

  /// The file for the programs' standard error.
  var log: String { self.programs.log }

  private func nodeDirectory(_ process: Int) -> String { "\(self.homeDirectory)/node\(process + 1)" }
  var ownerProfile: String { "\(self.nodeDirectory(0))/profile" }

  /// The owner's profile, with the processes of only one directory to connect to first.
  func connectionProfile(startingIn directory: String) throws -> Profile {
    try Profile(contentsOf: self.ownerProfile).starting(from: self.addressesByDirectory[directory] ?? [])
  }

  // MARK: Creation

  /// Creates the domain with `count` processes in the root directory, and returns when all of them vote.
  mutating func createWithRootProcesses(_ count: Int) async throws {
    try FileManager.default.createDirectory(atPath: self.homeDirectory, withIntermediateDirectories: true)
    try await self.programs.makeDomain(in: self.nodeDirectory(0))
    try await self.launch(in: "/")
    try await self.add(count - 1, to: "/")
  }

  /// Makes a directory, delegates it to `count` new processes, and returns when all of them vote.
  ///
  /// - Parameters:
  ///   - services: their services, separated by commas.
  ///   - advertised: the address that they publish, if it differs from the one at which they listen.
  mutating func delegate(
    _ directory: String, to count: Int, services: String = "sector,filesystem", advertised: String? = nil
  ) async throws {
    try await withClient(self.connectionProfile(startingIn: "/")) { _ = try await $0.makeDirectory(directory) }
    try await self.add(count, to: directory, services: services, advertised: advertised)
    try await withClient(self.connectionProfile(startingIn: "/")) { client in
      try await Self.wait(for: "\(directory) is served by a generation of its own") {
        try await client.stat(directory).servedByGeneration != nil
      }
    }
  }

  private mutating func add(
    _ count: Int, to directory: String, services: String = "sector,filesystem", advertised: String? = nil
  ) async throws {
    for _ in 0..<count {
      let path = "\(directory == "/" ? "" : directory)/node\(self.processCount + 1)"
      try await self.programs.addProcess(
        self.nodeDirectory(self.processCount), as: path, services: services, owner: self.ownerProfile)
      try await self.launch(in: directory, advertised: advertised)
    }
    let expected = self.addressesByDirectory[directory]?.count ?? 0
    try await withClient(self.connectionProfile(startingIn: "/")) { client in
      try await Self.wait(for: "all processes of \(directory) vote") {
        let members = try await client.cluster(serving: directory).status().members
        return members.count { $0.vote == .voter } == expected
          && members.allSatisfy { $0.process.hasPrefix("\(directory == "/" ? "" : directory)/node") }
      }
    }
  }

  /// Starts the next process, whose credential is in a directory.
  private mutating func launch(in directory: String, advertised: String? = nil) async throws {
    let process = self.processCount
    let port = try await FreePort.find()
    let settings = "\(self.homeDirectory)/settings-\(process + 1).json"
    let advertise = advertised.map { #", "advertise": ["\#($0)"]"# } ?? ""
    try #"{"metrics": {"listen": "127.0.0.1:\#(port)"}\#(advertise)}"#
      .write(toFile: settings, atomically: true, encoding: .utf8)
    let started = try self.members.start(
      process, self.programs.btnodePath, ["run", "--dir", self.nodeDirectory(process), "--config", settings],
      log: self.log)
    guard let line = try await started.line(within: Self.processTimeout), line.hasPrefix("ready ") else {
      throw BenchFailure("a process of \(directory) did not become ready")
    }
    let address = try NodePrograms.address(of: self.nodeDirectory(process))
    self.addressesByDirectory[directory, default: []].append(address)
    if self.metricsByDirectory[directory] == nil {
      self.metricsByDirectory[directory] = MetricsClient(metricsPort: port)
    }
    if self.memoryByDirectory[directory] == nil { self.memoryByDirectory[directory] = ProcessMemory(pid: started.pid) }
    self.processCount += 1
  }

  private static func wait(for what: String, _ condition: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + Self.processTimeout
    while true {
      do {
        if try await condition() { return }
        guard ContinuousClock.now < deadline else { throw BenchFailure("timed out waiting until \(what)") }
      } catch let error as BlocktreeError {
        guard ContinuousClock.now < deadline else { throw BenchFailure("timed out waiting until \(what): \(error)") }
      }
      try await Task.sleep(for: .milliseconds(20))
    }
  }

  func stop() async throws { try await self.members.stop(log: self.log) }
}
