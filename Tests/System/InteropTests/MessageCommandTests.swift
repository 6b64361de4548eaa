// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import TestSupport
import Testing

/// Tests services that other languages and the command line host, with a real node.
@Suite("Messages", .serialized, .scene(), .timeLimit(.minutes(15)), .timed)
struct MessageCommandTests {
  private let scene: Scene
  private let scratch: Scratch

  init() throws {
    self.scene = try Scene.current
    self.scratch = try Scratch()
  }

  private func shell(_ profile: String) -> Shell {
    Shell(directory: self.scratch.path, profile: "\(self.scene.directory)/\(profile)")
  }
  private var owner: Shell { self.shell("node/profile") }
  private var alice: Shell { self.shell("alice") }

  /// A command that waits for a line in a file.
  private static func wait(for text: String, in file: String) -> String {
    "until grep -qs '\(text)' \(file); do sleep 0.1; done"
  }

  @Test("messages reach a program in Python by the path of a directory, until the program has ended")
  func python() async throws {
    let environment = self.scene.pythonEnvironment.map { "\($0.key)='\($0.value)'" }.sorted().joined(separator: " ")
    let script = "\(Installed.clients)/python/service.py"
    try await self.owner.succeed(
      """
      \(environment) '\(Installed.python)' '\(script)' '\(self.scene.directory)/node/profile' > log 2>&1 & program=$!
      \(Self.wait(for: "hosting in /", in: "log"))
      test "$(btrpc message call --scope / --service shout 'hello there')" = 'HELLO THERE'
      test "$(printf 'from standard input' | btrpc message call --scope / --service shout)" = 'FROM STANDARD INPUT'
      test "$(btrpc --json message call --scope / --service shout --type text yes | tr -d ' \\n')" = \
      '{"data":"WUVT","text":"YES","type":"text"}'
      test "$(btrpc message call --scope /no/such/directory --nearest --service shout up)" = UP
      BLOCKTREE_PROFILE='\(self.scene.directory)/alice' btrpc message call --scope / --service shout mine | grep -q MINE
      grep -q '^/owner says hello there' log
      grep -q '^/alice says mine' log
      btrpc message call --scope / --service shout '' 2> refusal && exit 1
      grep -q 'say something' refusal
      btrpc message call --scope / --service other x 2> missing && exit 1
      grep -q 'nobody hosts' missing
      kill -9 $program
      wait $program || true
      # The process may hear of its end a moment later.
      until btrpc message call --scope / --service shout gone 2> missing && exit 1; grep -q 'nobody hosts' missing; do
        sleep 0.1
      done
      """)
  }

  @Test("'message serve' runs several commands at a time, and hosts only services that the caller may host")
  func commands() async throws {
    try await self.owner.succeed(
      """
      btrpc message serve --scope / --service count --service lines -- wc -c 2> log & program=$!
      \(Self.wait(for: "hosting at /node1", in: "log"))
      for number in 1 2 3 4 5 6 7 8; do btrpc message call --scope / --service count 12345 > count-$number & done
      wait $(jobs -p | grep -v "^$program$")
      test "$(cat count-* | sort -u)" = 5
      head -c 1000000 /dev/zero | btrpc message call --scope / --service lines | grep -q '^1000000'
      btrpc message send --scope / --service count quiet
      trace=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
      btrpc message serve --scope / --service trace -- sh -c 'echo "$TRACEPARENT"' 2> log-2 & other=$!
      \(Self.wait(for: "hosting at /node1", in: "log-2"))
      test "$(TRACEPARENT=$trace btrpc message call --scope / --service trace x)" = $trace
      kill $other
      head -c 1100000 /dev/zero | btrpc message call --scope / --service lines && exit 1
      kill $program
      """)
    let refused = try await self.alice.run("btrpc message serve --scope / --service count -- cat")
    #expect(refused.status == 1 && refused.errors.contains("permission denied"), "\(refused)")
    let reserved = try await self.owner.run("btrpc message serve --scope / --service filesystem -- cat")
    #expect(reserved.status == 1, "\(reserved)")
    let anonymous = try await self.owner.run("btrpc --anonymous message call --scope / --service count x")
    #expect(anonymous.status == 1, "\(anonymous)")
  }

  @Test("a caller learns why the command that should answer has failed")
  func failingCommand() async throws {
    try await self.owner.succeed(
      """
      btrpc message serve --scope / --service failing -- sh -c 'echo "it broke" >&2; exit 3' 2> log &
      \(Self.wait(for: "hosting at /node1", in: "log"))
      btrpc message call --scope / --service failing x 2> refusal && exit 1
      grep -q 'it broke' refusal
      btrpc message serve --scope / --service endless -- head -c 2000000 /dev/zero 2> log-2 &
      \(Self.wait(for: "hosting at /node1", in: "log-2"))
      for i in 1 2; do
        btrpc message call --scope / --service endless x 2> refusal && exit 1
        grep -q 'too large' refusal
      done
      """)
  }

  @Test("messages reach one program by its address, until it has ended")
  func addresses() async throws {
    try await self.owner.succeed(
      """
      btrpc message serve --scope / --service one -- cat 2> log & program=$!
      \(Self.wait(for: "hosting at /node1", in: "log"))
      address=$(sed -n 's/.*, as //p' log)
      test "$(btrpc message call --actor "$address" hello)" = hello
      btrpc message send --actor "$address" quiet
      btrpc message watch "$address" & watcher=$!
      kill $program
      wait $watcher
      btrpc message call --actor "$address" hello 2> missing && exit 1
      grep -q 'actor does not exist any more' missing
      btrpc message call --actor /node9@0000000000000001.1 hello 2> missing && exit 1
      grep -q 'the process /node9 does not exist' missing
      btrpc message call --actor nonsense x 2> missing && exit 1
      grep -q 'not the address of an actor' missing
      (! btrpc message call --actor "$address" --scope / x 2> usage)
      """)
  }

  @Test("messages reach the services of the process itself, which answer as they answer calls")
  func ownServices() async throws {
    try await withClient(self.scene.owner) { client in
      let request = try Blocktree_V1_StatRequest.with { $0.path = "/" }.serializedBytes() as [UInt8]
      let answer = try await client.call(
        "filesystem", scope: "/", MessagePayload(typeName: "blocktree.v1.StatRequest", bytes: request))
      #expect(answer.typeName == "blocktree.v1.StatResponse")
      #expect(try Blocktree_V1_StatResponse(serializedBytes: answer.bytes).info.owner == "/owner")
      let missing = try Blocktree_V1_StatRequest.with { $0.path = "/no/such" }.serializedBytes() as [UInt8]
      let error = await #expect(throws: BlocktreeError.self) {
        try await client.call(
          "filesystem", scope: "/", MessagePayload(typeName: "blocktree.v1.StatRequest", bytes: missing))
      }
      #expect(error?.reason == .notFound)
      let status = try await client.call(
        "sector", scope: "/", MessagePayload(typeName: "blocktree.v1.SectorServiceStatusRequest", bytes: []))
      #expect(try Blocktree_V1_SectorServiceStatusResponse(serializedBytes: status.bytes).generation == 1)
      let routes = try await client.call(
        "discovery", scope: "/", MessagePayload(typeName: "blocktree.v1.ListRoutesRequest", bytes: []))
      #expect(routes.typeName == "blocktree.v1.ListRoutesResponse")
      let refused = await #expect(throws: BlocktreeError.self) {
        try await client.call("filesystem", scope: "/", MessagePayload(typeName: "nonsense", bytes: []))
      }
      #expect(refused?.reason == .messageRefused)
    }
  }

  @Test("'btrpc lock' keeps other programs out while a command runs")
  func locks() async throws {
    try await self.owner.succeed(
      """
      btrpc lock /job -- sh -c 'echo "$BLOCKTREE_LOCK_TOKEN"; touch locked; while [ ! -e done ]; do sleep 0.1; done' \
        > first & program=$!
      until test -e locked; do sleep 0.1; done
      btrpc lock --wait 0 /job -- true 2> refusal && exit 1
      grep -q '/owner has locked it' refusal
      btrpc lock /job -- sh -c 'echo "$BLOCKTREE_LOCK_TOKEN"' > second & other=$!
      touch done
      wait $program
      wait $other
      test "$(cat second)" -gt "$(cat first)"
      btrpc lock --shared /job -- btrpc lock --shared --wait 0 /job -- true
      status=0; btrpc lock /job -- sh -c 'exit 7' || status=$?; test $status = 7
      status=0; btrpc lock /job -- sh -c 'kill -9 $$' || status=$?; test $status = 137
      btrpc lock /job -- no-such-program-here 2> refusal && exit 1
      grep -q 'does not start' refusal
      # Whoever ends it means the command.
      rm -f locked; btrpc lock /job -- sh -c 'trap "exit 3" TERM; touch locked; while :; do sleep 0.1; done' & program=$!
      until test -e locked; do sleep 0.1; done
      kill $program; status=0; wait $program || status=$?; test $status = 3
      btrpc lock --wait 0 /job -- true
      """)
  }
}
