// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import Synchronization
import TestSupport
import Testing

@Suite("Taking a directory back from its cluster", .needsMake, .timeLimit(.minutes(15)), .timed)
struct ClusterDrainTests {
  /// The state that the writers share with the test.
  private final class Load: Sendable {
    let isDone = Atomic<Bool>(false)
    let expected = Mutex<[String: [UInt8]]>([:])
    let count = Atomic<Int>(0)
  }

  @Test("trash rules and limits follow directories through a delegation, a move and a drain")
  func settings() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.btrpc("mkdir", "-p", "/site", "/a/moved/sub")
      try await cluster.btrpc("trash", "keep", "/a", "1h")
      try await cluster.btrpc("trash", "keep", "/a/moved/sub", "2h")
      try await cluster.btrpc("quota", "set", "/site", "2M")
      try await cluster.btrpc("quota", "set", "/a/moved/sub", "1M")
      _ = try await cluster.add(1, to: "/site")
      try await eventually("the cluster knows who owns its directory") {
        (try? await cluster.btrpc("quota", "list", "--path", "/site")) != nil
      }
      try await cluster.btrpc("mkdir", "/site/d")
      try await cluster.btrpc("mv", "/a/moved", "/site/d")
      for isDrained in [false, true] {
        if isDrained { try await cluster.btrpc("node", "drain", "/site", "--wait") }
        try await cluster.withClient { client in
          let limits = try await client.statFilesystem("/site/d/moved/sub").limits
          #expect(limits.map(\.byteCountMax) == [1 << 20, 2 << 20])
          #expect(try await client.stat("/site/d/moved").trash == .kept(seconds: 3_600))
          #expect(try await client.stat("/site/d/moved/sub").trash == .kept(seconds: 7_200))
        }
      }
    }
  }

  @Test("clients read and write while a directory is taken back, and no file is lost with its former processes")
  func underLoad() async throws {
    var random = SeededRandom()
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(3, to: "/site")
      let large = makeBytes(2 << 20) { _ in UInt8(truncatingIfNeeded: random.next()) }
      try await cluster.withClient { client in
        try await client.makeDirectory("/site/d")
        try await client.write(large, to: "/site/d/large")
        for number in 0..<40 { try await client.write([UInt8(number)], to: "/site/d/f\(number)") }
        #expect(try await client.stat("/site/d/large").id.generation == 2)
      }
      let load = Load()
      try await withThrowingTaskGroup(of: Void.self) { group in
        for writer in 0..<2 {
          group.addTask {
            try await cluster.withClient { client in
              var value = 0
              while !load.isDone.load(ordering: .relaxed) {
                value += 1
                let places = ["/site/w\(writer)", "/site/d/w\(writer)-\(value % 20)"]
                for name in places {
                  let bytes = Array("\(name) \(value)".utf8)
                  try await client.write(bytes, to: name)
                  load.expected.withLock { $0[name] = bytes }
                  #expect(try await client.readAll(name).bytes == bytes)
                }
                load.count.add(1, ordering: .relaxed)
              }
            }
          }
        }
        group.addTask {
          defer { load.isDone.store(true, ordering: .relaxed) }
          try await eventually("the writers have begun") { load.count.load(ordering: .relaxed) > 10 }
          try await cluster.btrpc("node", "drain", "/site", "--wait")
          let count = load.count.load(ordering: .relaxed)
          try await eventually("the writers go on") { load.count.load(ordering: .relaxed) > count + 10 }
        }
        try await group.waitForAll()
      }
      try await cluster.withClient { client in
        let info = try await client.stat("/site")
        #expect(info.servedByGeneration == nil || info.servedByGeneration == 0)
        // The processes can be removed now.
        for member in site { try await cluster.btrpc("node", "remove", cluster.path(of: member)) }
        for member in site {
          cluster.forget(member)
          try await cluster.stop(member)
        }
        for (name, bytes) in load.expected.withLock({ $0 }) {
          #expect(try await client.readAll(name).bytes == bytes, "\(name)")
          #expect(try await client.stat(name).id.generation == 1, "\(name)")
        }
        #expect(try await client.readAll("/site/d/large").bytes == large)
        for number in 0..<40 { #expect(try await client.readAll("/site/d/f\(number)").bytes == [UInt8(number)]) }
        try await client.write([1], to: "/site/after")
        try await client.rename("/site/after", to: "/site/d/after")
      }
      // The directory can be delegated again, and gets a new generation.
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        let generation = try await client.stat("/site").servedByGeneration
        #expect(generation.map { $0 > 2 } == true)
        #expect(try await client.write([2], to: "/site/again").id.generation == generation)
        #expect(try await client.readAll("/site/d/after").bytes == [1])
      }
    }
  }

  @Test("a process that is removed and added again serves the directory again, and not before")
  func addedAgain() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let member = try #require(try await cluster.add(1, to: "/site").first)
      let before = try await cluster.withClient { try await $0.write([1], to: "/site/before").id }
      #expect(before.generation == 2)
      try await cluster.btrpc("node", "drain", "/site", "--wait")
      // A restart alone does not take the directory over again.
      try await cluster.stop(member)
      try await cluster.start(member)
      #expect(cluster.logText(member).contains("the directory was taken back"), "\(cluster.logText(member))")
      let between = try await cluster.withClient { try await $0.write([2], to: "/site/between").id }
      #expect(between.generation == 1)
      try await cluster.btrpc("node", "remove", cluster.path(of: member))
      try await cluster.stop(member)
      try await cluster.addAgain(member)
      try await cluster.settle("/site")
      try await cluster.withClient { client in
        let after = try await client.write([3], to: "/site/after").id
        #expect(after.generation == 3)
        for (name, byte) in [("before", 1), ("between", 2), ("after", 3)] as [(String, UInt8)] {
          #expect(try await client.readAll("/site/\(name)").bytes == [byte])
        }
      }
    }
  }

  @Test("a delegated directory can be taken back only after those inside it")
  func nested() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let site = try await cluster.add(1, to: "/site")
      try await cluster.withClient { _ = try await $0.makeDirectory("/site/lab") }
      let lab = try await cluster.add(1, to: "/site/lab")
      try await eventually("df names both sites") {
        let end = try await Program.run("btrpc", ["--profile", cluster.profileDirectory, "df"])
        return end.errors.contains("the sites /site, /site/lab;")
      }
      try await cluster.withClient { client in
        try await client.makeDirectory("/site/lab/d")
        let places = ["/site/file", "/site/lab/file", "/site/lab/d/file"]
        for (number, place) in places.enumerated() { try await client.write([UInt8(number)], to: place) }
        let refusal = await #expect(throws: BlocktreeError.self) { try await client.drain("/site") }
        #expect(refusal?.metadata["cause"] == "NESTED", "\(String(describing: refusal))")
        // `rm` could not remove the processes in these directories, so it removes nothing.
        await #expect(throws: (any Error).self) { try await cluster.btrpc("rm", "-r", "/site") }
        for (number, place) in places.enumerated() {
          #expect(try await client.readAll(place).bytes == [UInt8(number)])
        }
        for (directory, members, generation) in [("/site/lab", lab, 2), ("/site", site, 1)] {
          try await cluster.btrpc("node", "drain", directory, "--wait")
          for (number, place) in places.enumerated() where place.hasPrefix(directory) {
            #expect(try await client.readAll(place).bytes == [UInt8(number)])
            #expect(try await client.stat(place).id.generation == UInt64(generation), "\(place)")
          }
          if directory == "/site/lab" {
            let refusal = await #expect(throws: BlocktreeError.self) { try await client.drain("/site") }
            #expect(refusal?.metadata["cause"] == "PROCESSES", "\(String(describing: refusal))")
            #expect(refusal?.metadata["processes"] == lab.map { cluster.path(of: $0) }.joined(separator: ","))
          }
          for member in members {
            try await cluster.btrpc("node", "remove", cluster.path(of: member))
            cluster.forget(member)
            try await cluster.stop(member)
          }
        }
        for (number, place) in places.enumerated() {
          #expect(try await client.readAll(place).bytes == [UInt8(number)])
          try await client.write([9], to: place + "-new")
        }
        for directory in ["/", "/site"] {
          var names: [String] = []
          for try await entry in client.list(directory, includesInfo: false) { names.append("\(entry.name)") }
          #expect(!names.contains { $0.hasPrefix(".drain") }, "\(names)")
        }
      }
    }
  }

  @Test("the next leader finishes taking a directory back when the leader is killed")
  func killed() async throws {
    try await DaemonCluster.with(3) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      try await cluster.add(1, to: "/site")
      let bytes = [UInt8](repeating: 7, count: 6 << 20)
      try await cluster.withClient { client in
        for number in 0..<4 { try await client.write(bytes + [UInt8(number)], to: "/site/f\(number)") }
        try await cluster.btrpc("node", "drain", "/site")
        try await eventually("something is copied") {
          let tasks = (try? await client.tasks(at: "/site")) ?? []
          return tasks.contains { $0.bytesDone > 1 << 20 || $0.state == .finished }
        }
        let victim = try await cluster.leader(of: nil)
        await cluster.kill(victim)
        try await eventually("the directory is taken back") {
          guard let info = try? await client.stat("/site") else { return false }
          return info.servedByGeneration == nil || info.servedByGeneration == 0
        }
        for number in 0..<4 {
          #expect(try await client.readAll("/site/f\(number)").bytes == bytes + [UInt8(number)])
          #expect(try await client.stat("/site/f\(number)").id.generation == 1)
        }
        try await cluster.start(victim)
        try await cluster.settle()
        try await eventually("nothing is left of it") {
          var names: [String] = []
          for try await entry in client.list("/", includesInfo: false) { names.append("\(entry.name)") }
          return !names.contains { $0.hasPrefix(".drain") }
        }
      }
    }
  }
}
