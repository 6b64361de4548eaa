// SPDX-License-Identifier: Apache-2.0

import Actors
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Files in use when a share changes")
struct ShareReviewTests {
  typealias Process = OpenFilesTests.Process

  private static let ann: CallerIdentity = .principal(path("/ann"))
  private static let asAnn: OperationContext = OperationContext(caller: ann)

  private static func prepare(_ domain: InProcessDomain, _ filesystem: Filesystem) async throws {
    try await filesystem.add(domain.principal(.user, "/ann"))
  }

  /// - Parameter mayWrite: nil removes Ann.
  private static func share(_ folder: String, mayWrite: Bool?, _ filesystem: Filesystem) async throws {
    let change: ShareChange = mayWrite.map { .add([.init(path("/ann"), mayWrite: $0)]) } ?? .remove([path("/ann")])
    try await filesystem.parts.shares.change(path(folder), change, filesystem.asOwner)
  }

  /// Runs one round of checks, and returns which files are still open.
  private static func review(_ files: [OpenFiles.Opened], at process: Process) async throws -> [Bool] {
    process.wait(OpenFileLimits.maintenanceInterval * 1.01)
    await process.files.runDueMaintenance()
    return try process.files.renewLeases(files.map(\.address), for: Self.ann).map { $0 != nil }
  }

  private static func gateway(_ domain: InProcessDomain, _ filesystem: Filesystem) async throws -> Process {
    let (member, node) = (try #require(filesystem.member), domain.process)
    let gateway = try await FilesystemParts(
      gatewayTo: GatedVolume(base: member, gate: Gate(), caller: node.credential), signatures: member.signatures,
      identity: node.credential, keys: node.keys, pool: domain.pool, home: nil, volumes: InProcessVolumes(),
      neighbours: RemoteLookups(), now: presentTime)
    return Process(gateway.core)
  }

  /// Which files Ann can open again; by default, with their first proofs.
  private static func reopen(
    _ files: [OpenFiles.Opened], with proof: [UInt8]? = nil, at process: Process
  ) async throws -> [Bool] {
    var results: [Bool] = []
    for file in files {
      let place = FileReference(path("/any"), .init(file.info.fileID))
      do throws(FilesystemError) {
        _ = try await process.files.open(place, writes: true, after: proof ?? file.proof, for: Self.ann, with: nil)
        results.append(true)
      } catch {
        results.append(false)
      }
    }
    return results
  }

  @Test("A member loses writes and locks with its role, and all files when it is removed", arguments: [false, true])
  func removal(atGateway: Bool) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await Self.prepare(domain, filesystem)
      let process: Process = atGateway ? try await Self.gateway(domain, filesystem) : Process(filesystem)
      for name in ["/team", "/team/sub", "/open"] { try await filesystem.makeDirectory(name, mode: 0o777) }
      var files: [OpenFiles.Opened] = []
      for name in ["/team/sub/early", "/open/moved", "/open/outside"] {
        files.append(try await process.make(name, for: Self.ann))
      }
      try await Self.share("/team", mayWrite: true, filesystem)
      try await filesystem.move("/open/moved", to: "/team/moved")
      for name in ["/team/nameless", "/team/locked"] { files.append(try await process.make(name, for: Self.ann)) }
      _ = try await process.files.lock(files[4].address, .exclusive, 0..<1, within: .zero, for: Self.ann)
      try await filesystem.put("/team/long", [1], mode: 0o600)
      let reader: FileReader = try await process.filesystem.openForReading(path("/team/long"), for: Self.ann)
      for name in ["/team/nameless", "/team/long"] { try await filesystem.remove(name) }
      try await filesystem.move("/team", to: "/renamed")
      #expect(try await Self.review(files, at: process) == [true, true, true, true, true])
      #expect(try await process.files.write([1], to: files[1].address, at: 0, Self.asAnn).sharePermission == .all)

      try await Self.share("/renamed", mayWrite: false, filesystem)
      #expect(try await Self.review(files, at: process) == [true, true, true, true, false])
      try await reader.requireSharePermission(in: process.filesystem)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.write([2], to: files[0].address, at: 0, Self.asAnn)
      }
      var change = AttributeChange()
      change.access = [AccessEntry(.principal(path("/eve")), .all)]
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.setAttributes(files[0].address, change, Self.asAnn)
      }

      try await Self.share("/renamed", mayWrite: nil, filesystem)
      #expect(try await Self.review(files, at: process) == [false, false, true, false, false])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await reader.requireSharePermission(in: process.filesystem)
      }
      for file in [files[0], files[1], files[3]] {
        let place = FileReference(path("/renamed/any"), .init(file.info.fileID))
        await #expect(throws: FilesystemError.permissionDenied) {
          try await process.files.open(place, writes: false, after: file.proof, for: Self.ann)
        }
      }
      await process.end()
    }
  }

  @Test("A file that leaves a share does not keep its members, and a grant outlasts a role")
  func leaving() async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await Self.prepare(domain, filesystem)
      let process = Process(filesystem)
      try await filesystem.makeDirectory("/team")
      try await Self.share("/team", mayWrite: true, filesystem)
      var files: [OpenFiles.Opened] = []
      for name in ["/team/left", "/team/granted"] {
        try await filesystem.put(name, [1], mode: 0o600)
        files.append(try await process.files.open(path(name), writes: true, for: Self.ann))
      }
      func mayQuery(_ caller: CallerIdentity) async throws -> Bool {
        try await filesystem.parts.discovery.mayQueryProcesses(path("/team/own"), by: caller).isPermitted
      }
      try await filesystem.makeDirectory("/team/own", as: Self.asAnn)
      #expect(try await [mayQuery(Self.ann), mayQuery(.anonymous)] == [true, false])
      var change = AttributeChange()
      change.access = [AccessEntry(.principal(path("/ann")), .read)]
      _ = try await filesystem.setAttributes(path("/team/granted"), follow: false, change, filesystem.asOwner)
      try await filesystem.move("/team/left", to: "/left")
      try await Self.share("/team", mayWrite: nil, filesystem)
      #expect(try await Self.review(files, at: process) == [false, true])
      #expect(try await !mayQuery(Self.ann))
      let place = FileReference(path("/left"), .init(files[0].info.fileID))
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.open(place, writes: false, after: files[0].proof, for: Self.ann)
      }
      await process.end()
    }
  }

  @Test("A deleted file stays in its renamed share when its directory is gone", arguments: [false, true])
  func deletedDirectory(atGateway: Bool) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await Self.prepare(domain, filesystem)
      let process: Process = atGateway ? try await Self.gateway(domain, filesystem) : Process(filesystem)
      for name in ["/team", "/team/sub", "/open"] { try await filesystem.makeDirectory(name, mode: 0o777) }
      try await Self.share("/team", mayWrite: true, filesystem)
      try await filesystem.put("/team/sub/other", [1], mode: 0o600)
      var files: [OpenFiles.Opened] = []
      for name in ["/team/sub/own", "/team/sub/other", "/open/moved", "/open/outside"] {
        files.append(try await process.make(name, for: Self.ann))
      }
      let reader: FileReader = try await process.filesystem.openForReading(path("/team/sub/own"), for: Self.ann)
      // This opening keeps the deleted file, so that a proof could reach it.
      let keeper = Process(filesystem)
      _ = try await keeper.open("/team/sub/own")
      try await filesystem.move("/open/moved", to: "/team/moved")
      for name in ["/team/sub/own", "/team/sub/other", "/team/sub", "/team/moved", "/open/outside", "/open"] {
        try await filesystem.remove(name)
      }
      try await filesystem.move("/team", to: "/renamed")
      // Another share at the old path does not count.
      if atGateway {
        try await filesystem.makeDirectory("/team")
        try await Self.share("/team", mayWrite: true, filesystem)
      }
      #expect(try await Self.review(files, at: process) == [true, true, true, true])
      #expect(try await Self.reopen(files, at: process) == [true, true, true, true])
      try await reader.requireSharePermission(in: process.filesystem)

      try await Self.share("/renamed", mayWrite: nil, filesystem)
      #expect(try await Self.review(files, at: process) == [false, false, false, true])
      #expect(try await Self.reopen(files, at: process) == [false, false, false, true])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await reader.requireSharePermission(in: process.filesystem)
      }
      try await filesystem.remove("/renamed")
      #expect(try await Self.reopen(files, at: process) == [false, false, false, true])
      for running in [process, keeper] { await running.end() }
    }
  }

  @Test("A proof from before a share does not work again after it", arguments: [false, true])
  func earlyProof(endsShare: Bool) async throws {
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await Self.prepare(domain, filesystem)
      let process = Process(filesystem)
      try await filesystem.makeDirectory("/team", mode: 0o777)
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      var files: [OpenFiles.Opened] = []
      for name in ["/team/file", "/outside"] {
        try await filesystem.put(name, [1], mode: 0o666)
        files.append(try await process.make(name, for: Self.ann))
      }
      try await Self.share("/team", mayWrite: true, filesystem)
      process.wait(OpenFileLimits.maintenanceInterval * 1.01)
      await process.files.runDueMaintenance()
      let proofs: [[UInt8]] = try process.files.renewLeases(files.map(\.address), for: Self.ann).map { $0?.proof ?? [] }
      #expect(proofs.map(\.isEmpty) == [false, true])
      try await Self.share("/team", mayWrite: nil, filesystem)
      #expect(try await Self.review(files, at: process) == [false, true])

      if endsShare {
        try await filesystem.parts.shares.change(path("/team"), .end, filesystem.asOwner)
      } else {
        try await filesystem.move("/team/file", to: "/closed/file")
      }
      try await filesystem.move("/outside", to: "/closed/outside")
      #expect(try await Self.reopen(files, at: process) == [false, true])
      let other = Process(filesystem)
      #expect(try await Self.reopen([files[0]], with: proofs[0], at: other) == [false])
      #expect(try await Self.reopen([files[1]], at: other) == [true])

      // An opening after the share keeps its permissions as usual.
      try await filesystem.move(endsShare ? "/team/file" : "/closed/file", to: "/later")
      let later: OpenFiles.Opened = try await process.make("/later", for: Self.ann)
      try await filesystem.move("/later", to: "/closed/later")
      #expect(try await Self.reopen([later], at: process) == [true])
      for running in [process, other] { await running.end() }
    }
  }

  @Test("A share that no process has seen voids proofs and openings, however the file has left it")
  func unseenShare() async throws {
    try await InProcessDomain.withTwoFilesystems { domain, filesystem, other in
      try await Self.prepare(domain, filesystem)
      let (first, second) = (Process(filesystem), Process(other))
      for name in ["/team", "/team/sub", "/team/dir"] { try await filesystem.makeDirectory(name) }
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      var files: [OpenFiles.Opened] = []
      for name in ["team/a", "team/dir/b", "team/sub/c", "team/sub/d", "e", "f", "team/public", "unshared"] {
        try await filesystem.put("/" + name, [1], mode: 0o666)
        files.append(try await first.make("/" + name, for: Self.ann))
      }
      for name in ["e", "f", "unshared"] { try await filesystem.move("/" + name, to: "/closed/" + name) }
      _ = try await filesystem.makeLink(path("/closed/e"), as: path("/team/e"), filesystem.asOwner)
      try await Self.share("/team", mayWrite: true, filesystem)
      try await filesystem.remove("/team/e")
      try await filesystem.move("/closed/f", to: "/team/f")
      for name in ["a", "dir", "f"] { try await filesystem.move("/team/" + name, to: "/closed/" + name) }
      try await filesystem.move("/team/public", to: "/public")
      try await filesystem.parts.shares.change(path("/team"), .end, filesystem.asOwner)
      try await filesystem.move("/team/sub/d", to: "/closed/d")
      let expected = [false, false, false, false, false, false, true, true]
      #expect(try await Self.reopen(files, at: second) == expected)
      #expect(try await Self.review(files, at: first) == expected)
      for running in [first, second] { await running.end() }
    }
  }

  @Test("Renewing a proof does not extend it, and present permissions reopen a file after any time")
  func firstDate() async throws {
    try await InProcessDomain.withClock { clock, filesystem in
      let process = Process(filesystem)
      try await filesystem.makeDirectory("/open", mode: 0o777)
      try await filesystem.makeDirectory("/closed", mode: 0o700)
      var files = [try await process.make("/open/own", mode: 0o400, for: Self.ann)]
      for name in ["/open/lost", "/open/stays", "/open/nameless"] {
        try await filesystem.put(name, [1], mode: 0o666)
        files.append(try await process.make(name, for: Self.ann))
      }
      try await filesystem.move("/open/lost", to: "/closed/lost")
      try await filesystem.remove("/open/nameless")
      clock.advance(seconds: 20 * 3_600)
      let place = FileReference(path("/open/lost"), .init(files[1].info.fileID))
      let again = try await process.files.open(place, writes: true, after: files[1].proof, for: Self.ann)
      let renewed = try process.files.renewLeases([files[1].address], for: Self.ann)[0]?.proof ?? []
      #expect(try await Self.reopen([again], with: renewed, at: process) == [true])
      clock.advance(seconds: 5 * 3_600)
      #expect(try await Self.reopen(files + [again], at: process) == [true, false, true, true, false])
      #expect(try await Self.reopen([again], with: renewed, at: process) == [false])
      await process.end()
    }
  }

  @Test("A site closes the files of a member that the cluster above has removed")
  func site() async throws {
    try await DelegatedSite.with { site in
      try await Self.prepare(site.domain, site.rootFilesystem)
      try await Self.share("/site", mayWrite: true, site.rootFilesystem)
      let process = Process(site.siteFilesystem)
      let file: OpenFiles.Opened = try await process.make("/site/file", for: Self.ann)
      #expect(try await Self.review([file], at: process) == [true])
      try await Self.share("/site", mayWrite: nil, site.rootFilesystem)
      #expect(try await Self.review([file], at: process) == [false])
      await process.end()
    }
  }
}
