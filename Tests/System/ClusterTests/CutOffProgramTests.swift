// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite(
  "A program that hosts a service and is cut off", .needsMake, .timeLimit(.minutes(15)), .timed,
  .needs("network-namespaces"))
struct CutOffProgramTests {
  @Test("a program that was cut off receives each accepted message, and none twice")
  func acceptedMessages() async throws {
    try await DaemonCluster.with(1, on: .namespaces, spare: 1) { cluster in
      let place = cluster.reservePlace()
      let scratch = try Scratch()
      let file = "\(scratch.path)/heard"
      func heard() -> [String] {
        ((try? String(contentsOfFile: file, encoding: .utf8)) ?? "").split(separator: "\n").map(String.init)
      }
      func isAccepted(_ text: String) async -> Bool {
        (try? await cluster.btrpc(at: 0, "message", "send", "--scope", "/", "--service", "note", text)) != nil
      }
      let program = try cluster.startBtrpc(
        at: place, "message", "serve", "--scope", "/", "--service", "note", "--", "sh", "-c",
        "read -r line; echo \"$line\" >> '\(file)'")
      try await eventually("the service is hosted") { await isAccepted("before") }
      try await cluster.separate(0, place)
      var accepted = ["before"]
      // The first sender waits until the process gives up the connection.
      for text in ["one", "two", "three"] where await isAccepted(text) { accepted.append(text) }
      try await cluster.heal()
      try await eventually("the service is hosted again") { await isAccepted("after") }
      accepted.append("after")
      try await eventually("all that was accepted is heard") { Set(heard()).isSuperset(of: accepted) }
      #expect(["one", "two", "three"].allSatisfy { text in heard().count { $0 == text } <= 1 })
      program.killAll()
    }
  }
}
