// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Foundation
internal import NIOPosix
internal import Node
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The steps of `btnode demo`. Each uses real nodes through the client library, and checks the result.
struct DemoSteps: Sendable {
  /// The directory for everything that the self-check creates.
  let scratchDirectory: String
  /// The directory tree to store.
  let source: String

  private struct Member {
    let path: String
    let directory: String
    let log: String
    var process: NodeChildProcess
  }

  private var ownerProfilePath: String { "\(self.scratchDirectory)/node1/profile" }

  private static let uploadPath = "/files"
  /// The timeout for each step of a process. So long that only a hanging process reaches it, even on a busy machine.
  private static let stepTimeout = Duration.seconds(300)
  private static let configuration = ClientConfiguration(
    timeout: stepTimeout, connectionPatience: .seconds(60), reconnectionPatience: .seconds(60))
  private static let concurrency = 8
  private static let memberCount = 3
  /// The directory that gets its own cluster.
  private static let delegatedDirectory = "/site-b"
  private static let delegatedProcessName = "nas1"
  /// The name of the mounted folder's log.
  private static let mountLogName = "mount"
  /// An address without a listener.
  private static let unreachableAddress = "127.0.0.1:9"
  /// The size of the file that is being written when the leader is killed.
  private static let largeByteCount = 48 << 20

  func run() async throws {
    let start = ContinuousClock.now
    let tree = try DemoFiles.listTree(self.source)
    let made = try await self.makeDomain()
    var members = [try await self.startFirstProcess(made)]
    for number in 2...Self.memberCount {
      members.append(try await self.addProcess("/node\(number)", named: "node\(number)"))
    }
    try await self.awaitVoters()
    try await self.store(tree)
    try await self.compare(tree, "Read everything back, and compare it byte for byte")
    try await self.mount()
    try self.searchDisks(tree, members)
    try await self.killLeader(&members, tree)
    try await self.demonstrateRefusals(made)
    let site = try await self.restartUnreachable(try await self.delegateDirectory(members), members)
    try await self.damageAllSectorCopies(tree, members)
    try await self.shutDownAll([site] + members)
    let seconds = ((ContinuousClock.now - start) / .milliseconds(100)).rounded() / 10
    Output.line("\nAll of this took \(seconds) seconds.")
  }

  /// The last lines of the nodes' logs, for an error message.
  var logTail: String {
    var text = ""
    for name in (1...Self.memberCount).map({ "node\($0)" }) + [Self.delegatedProcessName, Self.mountLogName] {
      guard let log = try? String(contentsOfFile: self.log(name), encoding: .utf8), !log.isEmpty else { continue }
      let lines = log.split(separator: "\n").suffix(10)
      text += "\n\nThe log of \(name) ends with:\n" + lines.joined(separator: "\n")
    }
    return text
  }

  private func log(_ name: String) -> String { "\(self.scratchDirectory)/\(name).log" }

  // MARK: Printing

  private func title(_ number: Int, _ text: String) { Output.line("\n\(number). \(text)\n") }

  private func result(_ text: String) { Output.line("   \(text)") }

  private static func megabytes(_ byteCount: Int) -> String {
    byteCount < 1_000_000
      ? "\((byteCount + 500) / 1_000) kB" : "\(Double(byteCount / 100_000) / 10) MB"
  }

  // MARK: Steps

  private func makeDomain() async throws -> DomainCreation.Result {
    self.title(1, "Make a domain: a root key, this machine's node, and an owner")
    let node = "\(self.scratchDirectory)/node1"
    let made = try await DomainCreation(listen: ListenAddress(host: "127.0.0.1", port: 0))
      .run(at: NodeDirectory(node), rootKey: .file("\(self.scratchDirectory)/root-key.pem"))
    self.result("domain \(made.domain)")
    self.result("node \(made.process) at \(made.address), user \(made.user)")
    return made
  }

  private func startFirstProcess(_ made: DomainCreation.Result) async throws -> Member {
    self.title(2, "Start the node, and have two more join it")
    let directory = "\(self.scratchDirectory)/node1"
    let process = try self.launch(directory, log: self.log("node1"))
    let member = Member(path: made.process.description, directory: directory, log: self.log("node1"), process: process)
    try await self.awaitReady(member)
    return member
  }

  private func launch(_ directory: String, log: String, advertise: String? = nil) throws -> NodeChildProcess {
    let setting = advertise.map { "BLOCKTREE_ADVERTISE=\($0)" }
    let environment = ProcessInfo.processInfo.environment
      .filter { !$0.key.hasPrefix("BLOCKTREE_") }.map { "\($0.key)=\($0.value)" }
    return try NodeChildProcess(
      NodeChildProcess.ownExecutable, ["run", "--dir", directory],
      environment: environment + (setting.map { [$0] } ?? []), log: log)
  }

  private func awaitReady(_ member: Member) async throws {
    guard let line = try await member.process.line(within: Self.stepTimeout), line.hasPrefix("ready ") else {
      throw DemoFailure("the node \(member.path) did not become ready")
    }
    self.result(line)
  }

  /// Adds a process as two machines would: one makes its keys and a request, the other one certifies it.
  private func addProcess(_ path: String, named name: String) async throws -> Member {
    let directory = "\(self.scratchDirectory)/\(name)"
    let enrollment = Enrollment(NodeDirectory(directory))
    let request = try await enrollment.makeCredentialRequest(
      listen: ListenAddress(host: "127.0.0.1", port: 0), advertise: nil)
    let package = try await self.withOwnerClient { client in
      try await client.issueCredential(
        .process(services: ["sector", "filesystem"]), at: path, request: request, lifetime: .seconds(86_400))
    }
    if let process = package.newProcess { try Profile.add(process, in: self.ownerProfilePath) }
    _ = try enrollment.join(package)
    let process = try self.launch(directory, log: self.log(name))
    let member = Member(path: path, directory: directory, log: self.log(name), process: process)
    try await self.awaitReady(member)
    return member
  }

  /// Waits until all processes are voters.
  private func awaitVoters() async throws {
    let end = ContinuousClock.now + Self.stepTimeout
    while true {
      let overview = try await self.withOwnerClient { try await $0.cluster.overview() }
      let voters = overview.view.members.filter { $0.vote == .voter }
      if overview.hasLeader, voters.count == Self.memberCount {
        let leader = overview.view.leader.process
        for voter in voters { self.result("\(voter.process)  \(voter.process == leader ? "leader" : "follower")") }
        return
      }
      guard ContinuousClock.now < end else { throw DemoFailure("the nodes did not form a cluster") }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  private func store(_ tree: DemoFiles.Tree) async throws {
    self.title(3, "Store a directory tree, over mutual TLS")
    let clock = ContinuousClock.now
    try await self.withOwnerClient { client in
      try await client.makeDirectory(Self.uploadPath)
      for path in tree.directories { try await client.makeDirectory("\(Self.uploadPath)/\(path)") }
      try await Self.forEachConcurrently(tree.files) { file in
        try await client.upload(fromFile: "\(self.source)/\(file.path)", to: "\(Self.uploadPath)/\(file.path)")
      }
    }
    let milliseconds = Int((ContinuousClock.now - clock) / .milliseconds(1))
    self.result(
      "\(tree.files.count) files in \(tree.directories.count + 1) directories, \(Self.megabytes(tree.byteCount)), "
        + "durable on the disk after \(milliseconds) ms")
  }

  private func compare(_ tree: DemoFiles.Tree, _ title: String) async throws {
    self.title(4, title)
    try await self.compare(tree)
    self.result("\(tree.files.count) files are the same")
  }

  private func compare(_ tree: DemoFiles.Tree) async throws {
    try await self.withOwnerClient { client in
      try await Self.forEachConcurrently(tree.files) { file in
        let original = try DemoFiles.read("\(self.source)/\(file.path)")
        let stored = try await client.readAll("\(Self.uploadPath)/\(file.path)").bytes
        guard stored == original else { throw DemoFailure("\(file.path) is not what was stored") }
      }
    }
  }

  /// Mounts the files, so that any program can use them.
  private func mount() async throws {
    self.title(5, "Mount them, and edit one with an ordinary program")
    let name = "invitation.txt"
    let mount = DemoMount(
      domainPath: Self.uploadPath, mountPoint: "\(self.scratchDirectory)/mounted", log: self.log(Self.mountLogName),
      operationTimeout: Self.stepTimeout)
    let edit = "sed -i s/noon/three/ \(mount.mountPoint)/\(name)"
    let text = try await self.withOwnerClient { client -> [UInt8]? in
      _ = try await client.write(Array("Meet at noon.\n".utf8), to: "\(mount.domainPath)/\(name)")
      if let reason = try await mount.run(edit, client) {
        self.result("not on this machine: \(reason)")
        return nil
      }
      return try await client.readAll("\(mount.domainPath)/\(name)").bytes
    }
    guard let text else { return }
    guard text == Array("Meet at three.\n".utf8) else { throw DemoFailure("the file is not as it was edited") }
    self.result("the domain has the edited text")
  }

  /// Searches the disks of all stores for pieces of the files, and for their names.
  private func searchDisks(_ tree: DemoFiles.Tree, _ members: [Member]) throws {
    self.title(6, "Search the disks for the content of the files")
    var patterns: [[UInt8]] = []
    var originals: [String] = []
    for file in tree.files where file.byteCount >= 64 && patterns.count < 100 {
      let bytes = try DemoFiles.read("\(self.source)/\(file.path)")
      let middle = max(bytes.count / 2 - 16, 0)
      let piece = Array(bytes[middle..<min(middle + 32, bytes.count)])
      guard Set(piece).count > 8 else { continue }
      patterns.append(piece)
      originals.append("\(self.source)/\(file.path)")
    }
    let names = tree.files.compactMap { $0.path.split(separator: "/").last }.filter { $0.utf8.count >= 8 }.prefix(100)
    let files = members.flatMap { DemoFiles.allFiles(NodeDirectory($0.directory).store(generation: 1)) }
    guard try DemoFiles.search(originals, for: patterns).count == patterns.count else {
      throw DemoFailure("the search did not find text that is on the disk")
    }
    let found = try DemoFiles.search(files, for: patterns + names.map { Array($0.utf8) })
    guard found.isEmpty else {
      throw DemoFailure("plaintext is on the disk: \(found.values.map { "\($0.file) at \($0.offset)" })")
    }
    self.result(
      "pieces of \(patterns.count) files, and \(names.count) file names: the originals have them all, "
        + "the \(files.count) files of the three stores none")
  }

  /// The index of the leading process.
  private func leaderIndex(_ members: [Member]) async throws -> Int {
    let leader = try await self.withOwnerClient { try await $0.cluster.overview().view.leader.process }
    guard let index = members.firstIndex(where: { $0.path == leader }) else {
      throw DemoFailure("the cluster has no leader")
    }
    return index
  }

  private func killLeader(_ members: inout [Member], _ tree: DemoFiles.Tree) async throws {
    self.title(7, "Kill the leader in the middle of a write")
    let large = "\(self.scratchDirectory)/large"
    try DemoFiles.writeRandom(Self.largeByteCount, to: large)
    let target = "\(Self.uploadPath)/large"
    let index = try await self.leaderIndex(members)
    let victim = members[index]
    let start = ContinuousClock.now
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        try await self.withOwnerClient { client in _ = try await client.upload(fromFile: large, to: target) }
      }
      // Part of the file has been written by then.
      try await Task.sleep(for: .milliseconds(400))
      victim.process.signal(9)
      guard try await victim.process.end(within: Self.stepTimeout) != nil else {
        throw DemoFailure("the node did not end")
      }
      try await group.waitForAll()
    }
    let milliseconds = Int((ContinuousClock.now - start) / .milliseconds(1))
    let next = try await self.leaderIndex(members)
    self.result(
      "\(Self.megabytes(Self.largeByteCount)) written despite the crash, after \(milliseconds) ms; "
        + "\(members[next].path) leads now")
    try await self.compare(tree)
    let isSame = try await self.withOwnerClient { client in
      try await client.readAll(target).bytes == DemoFiles.read(large)
    }
    guard isSame else { throw DemoFailure("the large file is not what was written") }
    self.result("it and all \(tree.files.count) other files are what was stored")
    members[index].process = try self.launch(victim.directory, log: victim.log)
    try await self.awaitReady(members[index])
    try await self.awaitVoters()
  }

  private func demonstrateRefusals(_ made: DomainCreation.Result) async throws {
    self.title(8, "Connect without a certificate, and with one of another domain")
    let path = "\(Self.uploadPath)/secret"
    try await self.withOwnerClient { client in
      _ = try await client.write(Array("for my eyes only\n".utf8), to: path, mode: 0o600)
    }
    let profile = try Profile(contentsOf: self.ownerProfilePath)
    try await self.expectRefusal(.permissionDenied) {
      _ = try await withClient(profile.anonymous, configuration: Self.configuration) { try await $0.readAll(path) }
    }
    try await self.expectRefusal(.permissionDenied) {
      _ = try await withClient(profile.anonymous, configuration: Self.configuration) {
        try await $0.write([1], to: "\(Self.uploadPath)/note")
      }
    }
    try await self.dialFromOtherDomain(made)
    self.result("refused: the node did not accept the certificate in the TLS handshake")
  }

  private func expectRefusal(_ code: BlocktreeError.Code, _ body: () async throws -> Void) async throws {
    do {
      try await body()
    } catch let error as BlocktreeError where error.code == code {
      self.result("refused: \(error)")
      return
    }
    throw DemoFailure("that should have been refused")
  }

  /// Dials with a certificate for the person's path, but from another domain's root.
  private func dialFromOtherDomain(_ made: DomainCreation.Result) async throws {
    let key = SigningKey()
    let foreign = try CertificateAuthority(newRoot: SigningKey(), at: .now)
    let chain = try foreign.issueCredential(
      .user, at: made.user, key: key.verifyingKey, validity: Validity(from: .now, lifetime: .seconds(3_600)))
    let security = try TransportSecurity(
      root: try Profile(contentsOf: self.ownerProfilePath).root,
      identity: TransportSecurity.Identity(chain: chain, key: key))
    do {
      _ = try await Dialer(security, group: .singletonMultiThreadedEventLoopGroup)
        .withConnection(to: made.address) { _ in }
    } catch ConnectionError.handshakeFailed {
      return
    }
    throw DemoFailure("the foreign certificate was accepted")
  }

  /// Gives a directory to a new process. Files made there from then on are stored by that process, and found through
  /// the others.
  private func delegateDirectory(_ members: [Member]) async throws -> Member {
    self.title(9, "Give a directory a node of its own")
    let (old, new) = ("\(Self.delegatedDirectory)/before.txt", "\(Self.delegatedDirectory)/after.txt")
    try await self.withOwnerClient { client in
      try await client.makeDirectory(Self.delegatedDirectory)
      try await client.write(Array("Here before.\n".utf8), to: old)
    }
    let member = try await self.addProcess(
      "\(Self.delegatedDirectory)/\(Self.delegatedProcessName)", named: Self.delegatedProcessName)
    // The profile names only the other three processes, which redirect the client.
    let bytes = Array("Stored elsewhere.\n".utf8)
    try await withClient(self.profile(startingFrom: members), configuration: Self.configuration) { client in
      _ = try await client.write(bytes, to: new)
    }
    try await withClient(self.profile(startingFrom: members), configuration: Self.configuration) { client in
      guard try await client.readAll(new).bytes == bytes else { throw DemoFailure("\(new) is not what was stored") }
      for path in [old, new] {
        self.result("\(path) is in generation \(try await client.stat(path).id.generation)")
      }
      let generations = (try await client.stat(old).id.generation, try await client.stat(new).id.generation)
      guard generations == (1, 2) else { throw DemoFailure("the files are stored by the wrong clusters") }
    }
    return member
  }

  /// Restarts a process as if it were behind a firewall: it announces an address without a listener, so the other
  /// processes must relay.
  private func restartUnreachable(_ site: Member, _ members: [Member]) async throws -> Member {
    self.title(10, "Block all connections to that node, and still reach it")
    try await self.end(site)
    let process = try self.launch(site.directory, log: site.log, advertise: Self.unreachableAddress)
    let hidden = Member(path: site.path, directory: site.directory, log: site.log, process: process)
    try await self.awaitReady(hidden)
    let profile = try self.profile(startingFrom: members)
    let deadline = ContinuousClock.now + Self.stepTimeout
    var relay: String?
    // The process publishes its address a moment later.
    while relay == nil {
      guard ContinuousClock.now < deadline else { throw DemoFailure("\(site.path) is not reached over the others") }
      try await withClient(profile) { client in
        guard
          (try? await client.readAll("\(Self.delegatedDirectory)/after.txt"))?.bytes
            == Array("Stored elsewhere.\n".utf8)
        else {
          return
        }
        relay = await client.ownConnections().first { $0.peer == site.path && $0.kind == .relayed }?.relay
      }
      if relay == nil { try await Task.sleep(for: .milliseconds(200)) }
    }
    self.result("read over \(relay ?? ""), which relayed it and could not read it")
    try await self.sendMessage(profile)
    return hidden
  }

  /// Attaches a program to the process that cannot be dialled, and sends it a request from another program.
  private func sendMessage(_ profile: Profile) async throws {
    let answer = try await withClient(profile, configuration: Self.configuration) { client in
      try await withThrowingTaskGroup(of: Void.self) { group in
        let (attached, attach) = AsyncStream.makeStream(of: String.self)
        group.addTask {
          try await client.host(["shout"], in: Self.delegatedDirectory, attached: { attach.yield($0.process) }) {
            message in
            MessagePayload(bytes: Array(String(decoding: message.payload.bytes, as: UTF8.self).uppercased().utf8))
          }
        }
        _ = await attached.first { _ in true }
        let answer = try await withClient(profile, configuration: Self.configuration) { caller in
          try await caller.call(
            "shout", scope: Self.delegatedDirectory, MessagePayload(bytes: Array("anybody there?".utf8)),
            patience: Self.stepTimeout)
        }
        group.cancelAll()
        return String(decoding: answer.bytes, as: UTF8.self)
      }
    }
    guard answer == "ANYBODY THERE?" else { throw DemoFailure("the answer is \(answer)") }
    self.result("a program at that node answered: \(answer)")
  }

  private func profile(startingFrom members: [Member]) throws -> Profile {
    let paths = Set(members.map(\.path))
    let profile = try Profile(contentsOf: self.ownerProfilePath)
    let points = profile.startingPoints.filter { $0.path.map { paths.contains($0.description) } ?? false }
    return try profile.starting(from: points.map { "\($0.address)" })
  }

  private func damageAllSectorCopies(_ tree: DemoFiles.Tree, _ members: [Member]) async throws {
    self.title(11, "Change one bit on each disk")
    guard let file = tree.files.max(by: { $0.byteCount < $1.byteCount }) else { throw DemoFailure("no file") }
    let path = "\(Self.uploadPath)/\(file.path)"
    try await self.withOwnerClient { client in
      let info = try await client.stat(path)
      let sealed = try await client.sectors.readSectors(
        info.id,
        runs: [
          Blocktree_V1_SectorRun.with {
            $0.start = 1; $0.count = 1
          }
        ]
      ) { blocks in
        var bytes: [UInt8] = []
        for try await message in blocks { for block in message.blocks { bytes += Array(block.bytes) } }
        return bytes
      }
      for member in members {
        let store = NodeDirectory(member.directory).store(generation: 1)
        // Search only the data files: the log may contain the sector, too, but it is no longer read from there.
        let place = try DemoFiles.search(DemoFiles.allFiles("\(store)/data"), for: [sealed])[0]
        guard let place else { throw DemoFailure("the sector is not where it should be") }
        try DemoFiles.flipBit(DemoFiles.FilePosition(file: place.file, offset: place.offset + 100))
        self.result("sector 1 of \(path) is at byte \(place.offset) of \(place.file)")
      }
      do {
        try await client.read(path) { file in for try await _ in file {} }
      } catch let error as BlocktreeError where error.code == .dataLoss {
        self.result("refused: \(error)")
        return
      }
      throw DemoFailure("the damage went unnoticed")
    }
  }

  private func shutDownAll(_ members: [Member]) async throws {
    self.title(12, "Stop the nodes")
    for member in members { try await self.end(member) }
    self.result("each handed over its leadership, wrote a checkpoint, and ended with status 0")
  }

  private func end(_ member: Member) async throws {
    member.process.signal(15)
    guard try await member.process.end(within: Self.stepTimeout) == .exited(0) else {
      throw DemoFailure("the node \(member.path) did not shut down cleanly")
    }
  }

  // MARK: Helpers

  private func withOwnerClient<Result>(_ body: (Client) async throws -> Result) async throws -> Result {
    try await withClient(Profile(contentsOf: self.ownerProfilePath), configuration: Self.configuration, body)
  }

  /// Runs `body` for all items, a few at a time.
  private static func forEachConcurrently<Item: Sendable>(
    _ items: [Item], _ body: @escaping @Sendable (Item) async throws -> Void
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (count, item) in items.enumerated() {
        if count >= Self.concurrency { try await group.next() }
        group.addTask { try await body(item) }
      }
      try await group.waitForAll()
    }
  }
}
