// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import TestSupport
import Testing
import Transport
import Trust

@testable import Node

@Suite("Invalid configuration files")
struct SettingsFileTests {
  /// Removes the part that all errors about a file have in common.
  private static func short(_ message: String, _ file: String) -> String {
    guard message.hasPrefix(file), let colon = message.firstIndex(of: ":") else { return message }
    return file + message[colon...]
  }

  @Test("An invalid settings file prevents the start, and the error names the line or setting")
  func faults() throws {
    let scratch = try Scratch()
    let directory = NodeDirectory(scratch.path)
    try StoredNodeState(listen: "127.0.0.1:7001", advertise: []).write(to: directory.stateFile)
    let file = "\(scratch.path)/settings.json"
    let seeds: [String] = (1...65).map { "127.0.0.1:\($0)" }
    let cases = [
      #"{"cluster": {"seeds": \#(seeds)}}"#: "the setting cluster.seeds must be a list of at most 64 addresses",
      "{\n  \"threads\": 2\n  \"log\": {}\n}": "\(file): line 3, column 3: a comma or } belongs here",
      #"{"advertise": ["a:1", 2]}"#: "\(file): \"advertise.1\" has an invalid value",
      #"{"scrub": {"rateBytes": "fast"}}"#: "the setting scrub.rateBytes must be a size such as 4096, 64K or 1.5 GiB",
      String(repeating: " ", count: 2 << 20): "\(file): it is too large",
      "[1]": "\(file): it is not a JSON object of settings",
      "{\"threads\": 100}": "the setting threads must be from 1 to 64",
      "{\"listen\": \"::1:7001\"}": "the setting listen must be HOST:PORT, with an IPv6 address in brackets",
    ]
    for (text, message) in cases {
      try Data(text.utf8).write(to: URL(fileURLWithPath: file))
      let error = #expect(throws: NodeError.self) {
        try NodeConfiguration(flags: [:], environment: [:], file: file, directory: directory)
      }
      #expect(error.map { Self.short("\($0)", file) } == message)
    }
    let missing = "\(scratch.path)/none.json"
    let error = #expect(throws: NodeError.self) {
      try NodeConfiguration(flags: [:], environment: [:], file: missing, directory: directory)
    }
    #expect(error.map { "\($0)" } == "\(missing) is missing")
  }

  @Test("Unknown settings are reported with the nearest name, and the known ones apply")
  func unknown() throws {
    let scratch = try Scratch()
    let directory = NodeDirectory(scratch.path)
    let file = "\(scratch.path)/settings.json"
    try Data(#"{"version": 1, "listen": "127.0.0.1:1", "dns": {"server": ""}, "above": {"1": {"path": "/"}}}"#.utf8)
      .write(to: URL(fileURLWithPath: directory.stateFile))
    try Data(#"{"scrub": {"rate_bytes": 0, "rateBytes": "1.5K"}, "grace": 1, "log.level": "info"}"#.utf8)
      .write(to: URL(fileURLWithPath: file))
    let names = ["STORE_CHECKPOINT_BYTES", "LOGLEVEL", "PROFILE", "PATH", "LOCK_TOKEN", "SENDER", "SEED"]
    let environment = Dictionary(uniqueKeysWithValues: names.map { ("BLOCKTREE_" + $0, "2M") })
    let configuration = try NodeConfiguration(
      flags: [:], environment: environment, file: file, directory: directory)
    #expect(
      configuration.unknownSettings.map { "\($0.name) \($0.nearest)" } == [
        "BLOCKTREE_LOGLEVEL BLOCKTREE_LOG_LEVEL", "grace shutdown.graceSeconds", "scrub.rate_bytes scrub.rateBytes",
        "dns.server dns.servers",
      ])
    #expect(configuration.scrub.rate == 1_536 && configuration.checkpointBytes == 2 << 20)
  }

  @Test("An invalid node description is refused with the missing or wrong value")
  func description() throws {
    let scratch = try Scratch()
    let file = "\(scratch.path)/node.json"
    let cases = [
      "{": "line 1, column 2: the text ends too soon: a name in double quotes belongs here",
      "{}": "\"version\" is missing",
      "{\"version\": 1, \"advertise\": []}": "\"listen\" is missing",
      "{\"version\": 1, \"listen\": 5, \"advertise\": []}": "\"listen\" has an invalid value",
    ]
    for (text, why) in cases {
      try Data(text.utf8).write(to: URL(fileURLWithPath: file))
      let error = #expect(throws: NodeError.self) { try StoredNodeState(readingFrom: file) }
      #expect(error.map { Self.short("\($0)", file) } == "\(file): \(why)")
    }
  }

  @Test("Settings in a node description stay when the process changes the rest")
  func keptSettings() throws {
    let scratch = try Scratch()
    let directory = NodeDirectory(scratch.path)
    let text = """
      {
        "version": 1, "listen": "127.0.0.1:7001", "advertise": [], "generation": 3, "threads": 2,
        "dns": {"name": "example.org", "servers": "127.0.0.1:53"},
        "traces": {"endpoint": "http://127.0.0.1:4318", "ratio": 0.5, "paths": true}
      }
      """
    try Data(text.utf8).write(to: URL(fileURLWithPath: directory.stateFile))
    var storedState = try StoredNodeState(readingFrom: directory.stateFile)
    #expect(storedState.generation == 3)
    storedState.generation = nil
    storedState.listen = "127.0.0.1:7002"
    try storedState.write(to: directory.stateFile)
    #expect(try StoredNodeState(readingFrom: directory.stateFile) == storedState)
    let configuration = try NodeConfiguration(flags: [:], environment: [:], file: nil, directory: directory)
    #expect("\(configuration.listen)" == "127.0.0.1:7002")
    #expect(configuration.eventLoopCount == 2)
    #expect(configuration.domainName != nil && configuration.nameServers.count == 1)
    #expect(configuration.traces?.samplingRatio == 0.5 && configuration.traces?.showsPaths == true)
  }
}
